package lifecycle

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

func TestSkippedEntryNamesItsClient(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1")
	f.open("a/f")
	w := f.worker()
	w.Client = func(id uint64) string { return fmt.Sprint("client ", id) }
	const want = "open for writing or locked by client 1"
	if e, err := w.Preview(t.Context(), f.spec); len(e) != 1 || e[0].Reason != want {
		t.Errorf("got %+v and %v, want the reason %q", e, err, want)
	}
}

// TestRuleNamesLostClose lets each kind of rule meet a recorded open. The rule must name the file and its client,
// but only after openPatience, and only while no node has the file in use.
func TestRuleNamesLostClose(t *testing.T) {
	for _, rule := range []Rule{{Keep: 1}, {PurgeAfter: openPatience / 4}} {
		f := newFixture(t, rule, "a/other=1")
		f.open("a/f")
		expect := func(want string) {
			t.Helper()
			f.check(f.attempt())
			if r := All(f.View())[0]; r.Activity != want || r.AwaitsClose() != (want != "") {
				t.Errorf("%+v: got the activity %q, want %q", rule, r.Activity, want)
			}
		}
		f.sleep(openPatience / 2)
		expect("")
		f.sleep(openPatience)
		expect(`waiting for the close of "/main/run/a/f" by client 0000000000000001`)
		f.dirty = map[cluster.Ino]bool{f.ino("a/f"): true}
		expect("")
	}
}
