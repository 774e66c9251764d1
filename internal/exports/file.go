package exports

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/hawserfs/hawser/internal/textfile"
	"github.com/hawserfs/hawser/internal/yamlfile"
)

// MaxFile is the size limit of an exports file, in bytes.
const MaxFile = 1 << 20

// An Entry is an export as a user wrote it, before its path is resolved.
type Entry struct {
	Path  string
	Rules []Rule
	Line  int // where the path first appears in its file
}

// ParseEntry parses a path and the words that follow it on a line of /etc/exports.
func ParseEntry(path string, clients []string) (Entry, error) {
	words := []word{{text: path}}
	for text := range strings.FieldsSeq(strings.Join(clients, " ")) {
		words = append(words, word{text: text})
	}
	var list entryList
	if err := list.add(words); err != nil {
		return Entry{}, err
	}
	return list.entries[0], nil
}

// yamlStart also matches a Markdown code fence, for which the YAML parser has the better message.
var yamlStart = regexp.MustCompile(`^(---|%YAML|\x60{3}|[{[]|-\s|["']?\w+["']?\s*:)`)

// ParseFile parses YAML or the format of /etc/exports, depending on the first line that is
// not a comment. Errors name their line.
func ParseFile(data []byte) ([]Entry, error) {
	if len(data) > MaxFile {
		return nil, fmt.Errorf("the file is larger than %d bytes", MaxFile)
	}
	text := textfile.Normalize(data)
	if before, _, found := strings.Cut(text, "\x00"); found {
		return nil, atLine(1+strings.Count(before, "\n"), errors.New("NUL byte: save the file as UTF-8 text"))
	}
	for line := range strings.Lines(text) {
		switch line = strings.TrimSpace(line); {
		case yamlStart.MatchString(line):
			return parseYAML(data)
		case line != "" && line[0] != '#':
			return parseClassic(text)
		}
	}
	return nil, errEmptyFile
}

// A truncated file or a failed generator must not lock every client out.
var errEmptyFile = errors.New("the file has no exports: to remove them all, apply a file with the line `exports: []`")

type word struct {
	text string
	line int // 0 outside a file
}

func atLine(line int, err error) error {
	if line == 0 {
		return err
	}
	return &yamlfile.LineError{Line: line, Err: err}
}

// An entryList collects entries, and merges those with the same path.
type entryList struct {
	entries []Entry
	byPath  map[string]int
	options map[[2]string]string // effective, by path and client
	size    int                  // of the rules, with default options expanded
}

// add takes a path followed by rules and -DEFAULTS.
func (l *entryList) add(words []word) error {
	first, last := words[0], words[len(words)-1]
	path, err := CleanPath(first.text)
	if err != nil {
		return atLine(first.line, err)
	}
	if len(words) == 1 || strings.HasPrefix(last.text, "-") {
		return atLine(last.line, fmt.Errorf("missing client for %s: write * for every host", QuotePath(path)))
	}
	e, defaults := l.entry(path, first.line), ""
	for _, w := range words[1:] {
		if options, ok := strings.CutPrefix(w.text, "-"); ok {
			var r Rule
			r, err = parseRule("*("+options+")", defaults)
			defaults = r.written
		} else {
			err = l.addRule(e, w.text, defaults)
		}
		if err != nil {
			return atLine(w.line, err)
		}
	}
	return nil
}

func (l *entryList) entry(path string, line int) *Entry {
	if l.byPath == nil {
		l.byPath, l.options = map[string]int{}, map[[2]string]string{}
	}
	if _, ok := l.byPath[path]; !ok {
		l.byPath[path] = len(l.entries)
		l.entries = append(l.entries, Entry{Path: path, Line: line})
	}
	return &l.entries[l.byPath[path]]
}

func (l *entryList) addRule(e *Entry, text, defaults string) error {
	r, err := parseRule(text, defaults)
	if err != nil {
		return err
	}
	if l.size += len(r.String()); l.size > MaxFile {
		return errors.New("too many export rules: use networks or netgroups")
	}
	key, options := [2]string{e.Path, r.Client}, r.Options.String()
	if earlier, ok := l.options[key]; !ok {
		l.options[key], e.Rules = options, append(e.Rules, r)
	} else if earlier != options {
		return fmt.Errorf("client %s appears twice for %s, with different options", r.Client, QuotePath(e.Path))
	}
	return nil
}

func parseClassic(text string) ([]Entry, error) {
	var list entryList
	var words []word
	for i, line := range strings.Split(text+"\n", "\n") {
		fields, continued, err := splitLine(line)
		if err != nil {
			return nil, atLine(i+1, err)
		}
		for _, f := range fields {
			words = append(words, word{unescape(f), i + 1})
		}
		if !continued && len(words) > 0 {
			if err := list.add(words); err != nil {
				return nil, err
			}
			words = nil
		}
	}
	if len(list.entries) == 0 {
		return nil, errEmptyFile
	}
	return list.entries, nil
}

// splitLine splits at unquoted spaces. A word that starts with # starts a comment.
func splitLine(line string) (fields []string, continued bool, _ error) {
	line, continued = strings.CutSuffix(strings.TrimSpace(line), `\`)
	for line != "" {
		if line[0] == '#' {
			return fields, false, nil
		}
		quoted := false
		end := strings.IndexFunc(line, func(c rune) bool {
			quoted = quoted != (c == '"')
			return !quoted && unicode.IsSpace(c)
		})
		if quoted {
			return nil, false, errors.New("missing closing quote")
		}
		if end < 0 {
			end = len(line)
		}
		fields = append(fields, strings.ReplaceAll(line[:end], `"`, ""))
		line = strings.TrimSpace(line[end:])
	}
	return fields, continued, nil
}

var octalEscape = regexp.MustCompile(`\\[0-3][0-7][0-7]`)

func unescape(s string) string {
	return octalEscape.ReplaceAllStringFunc(s, func(escape string) string {
		n, _ := strconv.ParseUint(escape[1:], 8, 8) // the pattern admits only bytes
		return string([]byte{byte(n)})
	})
}

// QuotePath returns a path as /etc/exports writes it. The result is printable UTF-8.
func QuotePath(path string) string {
	var b strings.Builder
	for rest := path; rest != ""; {
		c, n := utf8.DecodeRuneInString(rest)
		if c == utf8.RuneError || c == '"' || c == '\\' || !unicode.IsPrint(c) {
			n = 1
			fmt.Fprintf(&b, `\%03o`, rest[0])
		} else {
			b.WriteRune(c)
		}
		rest = rest[n:]
	}
	return choose(strings.ContainsAny(path, " #"), `"`+b.String()+`"`, b.String())
}

// Texts returns each rule as a string.
func Texts(rules []Rule) []string {
	texts := make([]string, len(rules))
	for i, r := range rules {
		texts[i] = r.String()
	}
	return texts
}

// Ignored returns the entry's options that have no effect, sorted.
func (e *Entry) Ignored() (options []string) {
	for _, r := range e.Rules {
		options = append(options, r.Ignored...)
	}
	slices.Sort(options)
	return slices.Compact(options)
}
