package web

import (
	"fmt"
	"html/template"
	"math"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/bytename"
)

// formats are the template's functions. None returns markup, so the template escapes every result.
var formats = template.FuncMap{
	"text": text, "pieces": pieces, "spans": spans, "tone": tone, "ratio": ratio, "percent": percent, "rate": byteRate, "ops": opRate,
	"nodeState": listing.NodeState, "diskSpace": listing.SpaceOf, "class": listing.Class, "topWarnings": listing.TopWarnings,
	"first":    func(notes []string) table[string] { return firstRows(notes, maxSampleRows) },
	"fraction": func(v float64) string { return fmt.Sprintf("%.2f", v) },
	"remarked": remarked,
	"usage":    listing.UsageOf,
	"atLeast":  atLeast,
	"bytes":    humanize.IBytes,
	"size":     func(n int64) string { return humanize.IBytes(uint64(n)) },
	"age":      age,
	"latency":  latency,
	"duration": func(d time.Duration) time.Duration { return d.Round(time.Second) },
	"clock":    func(t time.Time) string { return t.UTC().Format(time.DateTime) },
}

const (
	maxTextRunes = 500
	maxWordBytes = 40 // a longer word may break anywhere, so that it does not push other columns out of sight
)

// text shortens a string that a client may have chosen, and makes invalid bytes, control
// characters and direction overrides visible.
func text(s string) string {
	s = bytename.QuoteUnprintable(bytename.Escape(s))
	if r := []rune(s); len(r) > maxTextRunes {
		return string(r[:maxTextRunes/2]) + "…" + string(r[len(r)-maxTextRunes/2:])
	}
	return s
}

// pieces splits a text at the places between words where browsers do not break a line by themselves: after the
// slashes of a path and the commas of an export rule. It keeps a number or a network, such as 10.0.0.0/24, whole.
func pieces(s string) (list []string) {
	isDigit := func(b byte) bool { return '0' <= b && b <= '9' }
	start, wordStart := 0, 0
	for i := 1; i < len(s)-1; i++ {
		before, after := s[i-1], s[i+1]
		separates := (s[i] == '/' || s[i] == ',') && before != ' ' && after != ' ' && after != '/'
		switch {
		case s[i] == ' ':
			wordStart = i + 1
		case separates && (!isDigit(before) || !isDigit(after)), i+1-wordStart >= maxWordBytes && utf8.RuneStart(after):
			list = append(list, s[start:i+1])
			start, wordStart = i+1, i+1
		}
	}
	return append(list, s[start:])
}

type span struct {
	Text string
	Code bool
}

// quotedCommand has a command as its group. A backquote inside a word or a path belongs to a name.
var quotedCommand = regexp.MustCompile("(?:^|[ (])`([^`]+)`\\B")

// spans splits a message at the backquotes around its commands.
func spans(message string) (list []span) {
	message = text(message)
	rest := 0
	for _, match := range quotedCommand.FindAllStringSubmatchIndex(message, -1) {
		start, end := match[2], match[3]
		list = append(list, span{message[rest : start-1], false}, span{message[start:end], true})
		rest = end + 1
	}
	return append(list, span{message[rest:], false})
}

// A remark is a state, and what follows it in parentheses.
type remark struct{ State, Rest string }

func remarked(cell string) remark {
	state, _, _ := strings.Cut(cell, " (")
	return remark{state, cell[len(state):]}
}

// tone returns the CSS class for a state, such as that of a node or a job, or for an event's level.
func tone(state string) string {
	for condition := range strings.SplitSeq(state, ", ") {
		switch condition {
		case "down", "sick", "failed", "retrying", "unserved", "full", "error":
			return "bad"
		}
	}
	switch state {
	case "up", "ok", "serving":
		return "good"
	case "info", "idle", "running", "scheduled", "following", "done":
		return ""
	}
	return "warn"
}

func ratio(part, whole uint64) float64 {
	if whole == 0 {
		return 0
	}
	return float64(part) / float64(whole)
}

func percent(v float64) string  { return fmt.Sprintf("%.0f%%", v*100) }
func byteRate(v float64) string { return withPrefix(math.Round(v), "B/s") }
func opRate(v float64) string   { return humanize.Commaf(listing.Ops(v)) }
func seconds(v float64) string  { return withPrefix(v, "s") }

// atLeast qualifies the text of a sum if nodes are missing from it. As in a chart, such a zero is unknown.
func atLeast(missing []monitor.Missing, sum float64, formatted string) string {
	switch {
	case len(missing) == 0:
		return formatted
	case sum == 0:
		return "–"
	}
	return "≥ " + formatted
}

// withPrefix rounds to one decimal. humanize.SIWithDigits would cut off the others.
func withPrefix(v float64, unit string) string {
	v, prefix := humanize.ComputeSI(v)
	return humanize.Ftoa(math.Round(v*10)/10) + " " + prefix + unit
}

func age(t time.Time) string {
	return humanize.RelTime(t, t.Add(max(time.Since(t), time.Second)), "", "")
}

func latency(d time.Duration) string {
	if d == 0 {
		return "–"
	}
	return seconds(d.Seconds())
}
