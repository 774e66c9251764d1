package support

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/internal/bytename"
)

// shownFields lists the keys of log records and events whose values a bundle may hold. It must never get "output",
// which is what a takeover hook has printed, nor "change", "request" or "entry", which quote admin requests.
// The value of "key" is an object's key or a user's name, and that of "token" is a token's name.
var shownFields = slices.Sorted(strings.FieldsSeq(`
	time level msg event err reason panic stack text
	action addr address addresses addrs applied as attempt backup backups bad blob blobs bytes cause claims client connections
	copied copies count delay device dir disk domains done dropped_opens epoch expires failed feature_level file files for
	freed_bytes from full group had hard_bytes hard_files have holder id identity index inode interface issuer job key kind leader
	len limit lines location lost match max member missing missing_bytes mount name network new node nodes objects offset old
	old_copy op opens other path peer peers period phase pool port previous principal procedure program progress protocol queue
	raft reached records remote removed repaired reported_by restored restored_clients segment sender sent_bytes serial sessions
	set settings shard since skipped slowest_disk socket soft_bytes soft_files source status store subject suppressed term tls to
	token took total tried type uid until url version volume waited was what within writer xprtsec
	candidate error follower last-index last-leader-addr last-leader-id leader-address leader-id needed next server-addr server-id
	servers size tally votesNeeded`))

// A record is a line of a log, or an event.
type record []eventlog.Field

// write appends the record in the log's text format, with only the values that a bundle may hold.
func (r record) write(out *bytes.Buffer) {
	// The error of a refused request can quote any of its arguments.
	refusal := slices.Contains(r, eventlog.Field{Name: "msg", Value: audit.ChangeFailed})
	for i, f := range r {
		if i > 0 {
			out.WriteByte(' ')
		}
		value := Redact(f.Value)
		switch _, shown := slices.BinarySearch(shownFields, f.Name); {
		case !shown, refusal && f.Name == "err":
			value = omitted
		case f.Name == "action":
			value, _, _ = strings.Cut(value, "?") // the arguments of an admin request
		}
		out.WriteString(quote(f.Name) + "=" + quote(value))
	}
	out.WriteByte('\n')
}

func quote(s string) string {
	quoted := strconv.Quote(s)
	if s == "" || len(quoted) > len(s)+2 || strings.ContainsAny(s, " =") {
		return quoted
	}
	return s
}

// Events returns events in the format of FilterLog.
func Events(events []eventlog.Event) []byte {
	var out bytes.Buffer
	for _, e := range events {
		head := record{
			{Name: "time", Value: e.Time.Format(time.RFC3339Nano)},
			{Name: "node", Value: string(e.Node)},
			{Name: "level", Value: e.Level},
			{Name: "event", Value: string(e.Kind)},
			{Name: "msg", Value: e.Message},
		}
		append(head, e.Fields...).write(&out)
	}
	return out.Bytes()
}

var (
	priorityPrefix = regexp.MustCompile(`^<\d>`)
	// shownLine matches the other lines that a bundle may hold. The registers in the report of a crash are not among them.
	shownLine = regexp.MustCompile(`^(?:` + strings.Join([]string{
		`hawser: |  \S`, // the error that has ended a server, and its further lines
		`hawser\.service: |(?:Started|Stopping|Stopped) `,                  // systemd
		`panic: |fatal error: |SIG[A-Z]+: |\[signal SIG`,                   // the cause of a crash
		`goroutine \d+ |created by |\S+\([0-9a-fx{}, _.?]*\)$|\t\S+:\d+\b`, // its stack trace
	}, "|") + `)`)
)

// FilterLog returns what a bundle may hold of a server's output, which can be in either log.format.
func FilterLog(text []byte) []byte {
	var out bytes.Buffer
	unknown := 0
	countUnknown := func() {
		if unknown > 0 {
			fmt.Fprintf(&out, "[lines omitted: %d]\n", unknown)
		}
		unknown = 0
	}
	for line := range strings.Lines(string(text)) {
		line = priorityPrefix.ReplaceAllString(strings.TrimSuffix(line, "\n"), "")
		switch r, ok := parseRecord(line); {
		case ok:
			countUnknown()
			r.write(&out)
		case line == "" || shownLine.MatchString(line):
			countUnknown()
			fmt.Fprintln(&out, bytename.Printable(Redact(line)))
		default:
			unknown++
		}
	}
	countUnknown()
	return out.Bytes()
}

func parseRecord(line string) (record, bool) {
	switch {
	case strings.HasPrefix(line, "time="):
		return parseText(line)
	case strings.HasPrefix(line, `{"time":`):
		return parseJSON(line)
	}
	return nil, false
}

// parseText reads a line of slog.TextHandler.
func parseText(line string) (r record, _ bool) {
	for line != "" {
		name, rest, found := strings.Cut(line, "=")
		if !found || strings.ContainsAny(name, ` "`) {
			return nil, false
		}
		value, next, _ := strings.Cut(rest, " ")
		if strings.HasPrefix(rest, `"`) {
			quoted, err := strconv.QuotedPrefix(rest)
			if err != nil {
				return nil, false
			}
			value, _ = strconv.Unquote(quoted) // QuotedPrefix has checked it
			next = strings.TrimPrefix(rest[len(quoted):], " ")
		}
		r = append(r, eventlog.Field{Name: name, Value: value})
		line = next
	}
	return r, true
}

// parseJSON reads a line of slog.JSONHandler.
func parseJSON(line string) (r record, _ bool) {
	d := json.NewDecoder(strings.NewReader(line))
	_, _ = d.Token() // the brace
	for d.More() {
		name, err := d.Token()
		var raw json.RawMessage
		if err != nil || d.Decode(&raw) != nil {
			return nil, false
		}
		value := string(raw)
		_ = json.Unmarshal(raw, &value) // any value other than a string stays JSON
		r = append(r, eventlog.Field{Name: fmt.Sprint(name), Value: value})
	}
	return r, true
}
