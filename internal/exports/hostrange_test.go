package exports

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

// TestSpellingOfHostRanges checks that the suggested wildcards match exactly the hosts that Slurm means.
func TestSpellingOfHostRanges(t *testing.T) {
	for _, c := range []struct{ width, first, last int }{
		{2, 1, 16}, {1, 0, 120}, {1, 8, 12}, {3, 1, 128}, {3, 0, 999}, {2, 20, 20}, {2, 95, 310},
	} {
		name := fmt.Sprintf("gpu[%0*d-%d].x", c.width, c.first, c.last)
		wildcards := spellHosts(name)
		for n := range 1100 {
			for width := 1; width <= 4; width++ {
				host := fmt.Sprintf("gpu%0*d.x", width, n)
				want := n >= c.first && n <= c.last && host == fmt.Sprintf("gpu%0*d.x", c.width, n)
				got := slices.ContainsFunc(wildcards, func(w string) bool {
					ok, _ := path.Match(w, host)
					return ok
				})
				if got != want {
					t.Fatalf("%s is spelled %v, which matches %s: %t", name, wildcards, host, got)
				}
			}
		}
	}
}

// TestRefusalsOfHostRanges checks what the refusal of a new rule suggests.
func TestRefusalsOfHostRanges(t *testing.T) {
	for client, want := range map[string]string{
		"gpu[01-16]":          "would mean gpu[016]: write gpu0[1-9] gpu1[0-6],",
		"gpu[01-04,07]":       "write gpu0[1-4] gpu07,",
		"r[1,3]n[09-10]":      "write r1n09 r1n10 r3n09 r3n10,",
		"gpu[16-01]":          "a network or a netgroup",
		"gpu[1-999999999999]": "a network or a netgroup",
	} {
		rule, err := ParseRule(client + "(rw)")
		if err == nil {
			err = RefuseNewRanges([]Rule{rule}, slices.Values([]string{}))
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", client, err, want)
		}
	}
}
