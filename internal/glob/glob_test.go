package glob

import (
	"math/rand/v2"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestNames checks which of a few names each pattern selects. The answers are those of bash in a UTF-8 locale.
func TestNames(t *testing.T) {
	names := strings.Fields("step-1 step-final core.7 core.x é € ] - ! * a(1) {a}")
	for pattern, want := range map[string]string{
		"step-[!f]*":            "step-1",
		"step-[^f]*":            "step-1",
		"core.[[:digit:]]":      "core.7",
		"core.[![:digit:]]":     "core.x",
		"*[[:digit:]x]":         "step-1 core.7 core.x",
		"[[:alpha:]]":           "é",
		"?":                     "é € ] - ! *",
		"*??[!é€]":              "step-1 step-final core.7 core.x a(1) {a}",
		"[]-]":                  "] -",
		"[!]é-€]":               "- ! *",
		`[\!]`:                  "!",
		`\*`:                    "*",
		"s**l":                  "step-final",
		"*(1)":                  "a(1)",
		"{a}":                   "{a}",
		"[[:upper:][:space:]]*": "",
	} {
		got := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !Match(pattern, name) })
		if strings.Join(got, " ") != want || Check(pattern) != nil {
			t.Errorf("%s: got %q and the error %v, want %q", pattern, got, Check(pattern), want)
		}
	}
	if !Match("a?b", "a\xffb") || Match("\uFFFD", "\xff") {
		t.Error("a byte that is not UTF-8 must count as one character, which equals no other")
	}
}

// TestPaths checks which paths each pattern selects. A trailing slash marks a directory. The answers are those of rsync.
func TestPaths(t *testing.T) {
	paths := strings.Fields("x.tmp a/ a/b/ a/b/y.tmp a/b/a/ a/b/a/b c/ c/a")
	for pattern, want := range map[string]string{
		"*.tmp":     "x.tmp a/b/y.tmp",
		"/*.tmp":    "x.tmp",
		"**/*.tmp":  "x.tmp a/b/y.tmp",
		"/**/*.tmp": "a/b/y.tmp",
		"a":         "a/ a/b/a/ c/a",
		"a/":        "a/ a/b/a/",
		"a/b":       "a/b/ a/b/a/b",
		"/a/b":      "a/b/",
		"a/*":       "a/b/ a/b/a/b",
		"a/**/b":    "a/b/a/b",
		"b**p":      "a/b/y.tmp",
		"c/**":      "c/a",
		"c/***":     "c/ c/a",
		"/a?b":      "",
		"/a[!x]b":   "",
	} {
		got := slices.DeleteFunc(slices.Clone(paths), func(p string) bool {
			p, isDir := strings.CutSuffix(p, "/")
			return !MatchPath(pattern, p, isDir)
		})
		if strings.Join(got, " ") != want || CheckPath(pattern) != nil {
			t.Errorf("%s: got %q and the error %v, want %q", pattern, got, CheckPath(pattern), want)
		}
	}
}

// TestUnsupportedPatternsAreRefused checks the patterns that are malformed, or that another program would read differently.
func TestUnsupportedPatternsAreRefused(t *testing.T) {
	for _, pattern := range []string{
		"", "\xff", "a[", "[]", "[!]", "[a-", `[a\`, "[[:digit:]", "[[:number:]]", "[:digit:]", "[[.a.]]", "[[=a=]]", "[9-0]", "[+-[:digit:]]",
		`a\`, `step-\d`, "*.{tmp,log}", "step-{1..9}", "!(keep)", "@(a|b)", "*(a|b)", "[a/b]",
	} {
		if Check(pattern) == nil || CheckPath(pattern) == nil {
			t.Errorf("%q is accepted", pattern)
		}
	}
	for _, pattern := range []string{"/", "./a", "a//b", "a/../b", "- *.o", "+ */", "!", "a/****"} {
		if CheckPath(pattern) == nil {
			t.Errorf("the path %q is accepted", pattern)
		}
	}
	for _, pattern := range []string{`\{a,b}`, "[{]a,b}", `!\(a)`} {
		if err := Check(pattern); err != nil {
			t.Errorf("%q: %v", pattern, err)
		}
	}
}

func randomText(rng *rand.Rand, alphabet string, maxLen int) string {
	text := make([]byte, rng.IntN(maxLen+1))
	for i := range text {
		text[i] = alphabet[rng.IntN(len(alphabet))]
	}
	return string(text)
}

// portable reports whether the releases that used path.Match read the sets of a pattern as Match does.
func portable(pattern string) bool {
	_, err := path.Match(pattern, "")
	return err == nil && !strings.Contains(pattern, "[!") && !strings.Contains(pattern, "[:")
}

// TestStoredPatternsKeepTheirMeaning compares Match with path.Match for random patterns that a released
// rule can have, including those that Check now refuses.
func TestStoredPatternsKeepTheirMeaning(t *testing.T) {
	rng, matches := rand.New(rand.NewPCG(1, 2)), 0
	for range 200_000 {
		pattern, name := randomText(rng, `ab*?[[]]^-\!.:{,}`, 7), randomText(rng, `ab]-[.\`, 2)
		want, _ := path.Match(pattern, name)
		if Match(pattern, name) != want && portable(pattern) {
			t.Fatalf("%q and %q: want %v", pattern, name, want)
		}
		if want && strings.Contains(pattern, "[") {
			matches++
		}
	}
	if matches < 20 {
		t.Errorf("only %d patterns with a set have matched", matches)
	}
}

// TestStars compares random patterns of stars with regular expressions, and runs one that would take
// exponential time if every star were tried again.
func TestStars(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	translation := strings.NewReplacer("**", ".*", "*", "[^/]*", "?", "[^/]")
	for range 1000 {
		pattern := randomText(rng, "ab/***?", 9)
		reference := regexp.MustCompile("^" + translation.Replace(pattern) + "$")
		for range 50 {
			name := randomText(rng, "ab/", 8)
			if want := reference.MatchString(name); Match(pattern, name) != want {
				t.Fatalf("%q and %q: want %v", pattern, name, want)
			}
		}
	}
	if Match(strings.Repeat("**a*a", 50)+"b", strings.Repeat("aaaa/", 200)) {
		t.Error("a path without the last letter has matched")
	}
}
