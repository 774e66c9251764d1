// Package bytename displays file names, which are bytes in any encoding, in
// output that must be UTF-8. JSON encoders would replace every invalid byte with
// U+FFFD, which makes different names look the same.
package bytename

import (
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Escape writes each byte of a message that is not valid UTF-8 as \xNN.
func Escape(s string) string {
	var b strings.Builder
	for s != "" {
		r, n := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && n == 1 {
			fmt.Fprintf(&b, `\x%02x`, s[0])
		} else {
			b.WriteString(s[:n])
		}
		s = s[n:]
	}
	return b.String()
}

// Printable is Escape, and also writes control and invisible characters other than newline
// and tab as Go escapes, so that a terminal shows them instead of acting on them.
func Printable(s string) string {
	var b strings.Builder
	for _, r := range Escape(s) {
		if strconv.IsGraphic(r) || r == '\n' || r == '\t' {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}

// QuoteUnprintable returns s as a Go string literal if it has control or invisible characters, or is not UTF-8.
func QuoteUnprintable(s string) string {
	if !IsPlain(s) {
		return strconv.Quote(s)
	}
	return s
}

// IsPlain reports whether s is UTF-8 without control or invisible characters.
func IsPlain(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) })
		}
	}
	return true
}

// A Path is a file's name or path in text for people. Convert a string to it wherever a message includes one.
type Path string

// String returns the path itself, or a Go string literal if it is not plain or could pass for a literal.
// The result has no newline and no tab.
func (p Path) String() string {
	if strings.HasPrefix(string(p), `"`) {
		return strconv.Quote(string(p))
	}
	return QuoteUnprintable(string(p))
}

// Brief returns the path for a message. It omits the middle of a long path, whose first names tell where to look.
func (p Path) Brief() string {
	const head, tail = 160, 40 // bytes
	if len(p) > head+tail {
		p = p[:head] + "..." + p[len(p)-tail:]
	}
	return p.String()
}

// Word is String for a path among other words. It also quotes spaces, and what /etc/exports treats specially.
func (p Path) Word() string {
	if strings.ContainsAny(string(p), ` #"\`) {
		return strconv.Quote(string(p))
	}
	return p.String()
}

// QuoteAttr is a ReplaceAttr function for slog's JSON handler. It turns a string
// or error that is not UTF-8 into a Go string literal, as the text handler does.
func QuoteAttr(_ []string, a slog.Attr) slog.Attr {
	if _, isError := a.Value.Any().(error); isError || a.Value.Kind() == slog.KindString {
		if s := a.Value.String(); !utf8.ValidString(s) {
			a.Value = slog.StringValue(strconv.Quote(s))
		}
	}
	return a
}
