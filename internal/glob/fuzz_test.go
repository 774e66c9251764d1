package glob

import (
	"path"
	"strings"
	"testing"
	"unicode/utf8"
)

// FuzzMatch checks that no pattern panics, and that portable patterns match ASCII names as path.Match does.
func FuzzMatch(f *testing.F) {
	for _, pattern := range []string{"step-*", "[!a-c]?", "[[:digit:]]*", `\*`, "/a/**/b/", "[]-]", "{a,b}", "[a-"} {
		f.Add(pattern, "step-1")
	}
	f.Fuzz(func(t *testing.T, pattern, name string) {
		got := Match(pattern, name)
		if CheckPath(pattern) == nil {
			MatchPath(pattern, name, true)
		}
		plain := !strings.ContainsFunc(name, func(r rune) bool { return r == '/' || r >= utf8.RuneSelf })
		if Check(pattern) != nil || !portable(pattern) || !plain {
			return
		}
		if want, _ := path.Match(pattern, name); got != want {
			t.Errorf("%q on %q: got %v, want %v", pattern, name, got, want)
		}
	})
}
