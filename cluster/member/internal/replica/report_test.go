package replica

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// reportOf has one member per character: a letter is a hash, in upper case a voter's;
// '!' is a corrupt voter and '?' a skipped one.
func reportOf(members string) (r Report) {
	for i, c := range members {
		x := Result{Node: cluster.NodeID(fmt.Sprint(i)), Voter: c < 'a'}
		switch c {
		case '!':
			x.Corrupt = "bad checksum"
		case '?':
			x.Skipped = "unreachable"
		default:
			x.Hash = strings.ToLower(string(c))
		}
		r.Results = append(r.Results, x)
	}
	return r
}

func TestOnlyAMajorityOutvotes(t *testing.T) {
	for _, c := range []struct {
		members, outvoted string
		problems          int
	}{
		{"A", "", 0},
		{"AAA", "", 0},
		{"AA?", "", 0},
		{"BAA", "0", 1},
		{"AA!", "2", 1},
		{"AAAb", "3", 1},
		{"AAABC", "34", 2},
		{"!", "", 1},
		{"!a", "", 1},
		{"Ab", "", 1},
		{"Abb", "", 1},
		{"ABC", "", 1},
		{"AB?", "", 1},
		{"A!!", "", 2},
		{"AAB??", "", 1},
		{"AABb", "", 1},
	} {
		r, outvoted := reportOf(c.members), ""
		for _, x := range r.Results {
			if r.Outvoted(x.Node) {
				outvoted += string(x.Node)
			}
		}
		if outvoted != c.outvoted || len(r.Problems()) != c.problems {
			t.Errorf("%s: outvoted %q with %q, want %q with %d problems", c.members, outvoted, r.Problems(), c.outvoted, c.problems)
		}
	}
}

func TestSkippingAReplicaResolvesNothing(t *testing.T) {
	for next, want := range map[string]bool{"AA?": false, "AAA": true, "AA": true, "AB?": true} {
		if got := reportOf(next).supersedes(reportOf("AAB")); got != want {
			t.Errorf("%s supersedes AAB: got %v, want %v", next, got, want)
		}
	}
}
