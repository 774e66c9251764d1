package lifecycle

import (
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// change replaces the rule without a confirmation.
func (f *fixture) change(rule Rule) {
	rule.Match = f.spec.Match
	f.spec = Spec{Rule: rule, Dir: f.spec.Dir}
	f.check(SetWithGrace(f.Context(), f, f.spec, f.now))
}

func TestChangeWaitsForGracePeriod(t *testing.T) {
	const day = 24 * time.Hour
	for name, x := range map[string]struct {
		old, next     Rule
		during, after string
	}{
		"age removed":    {Rule{Keep: 1, DeleteAfter: day}, Rule{Keep: 1}, "a b c", "a"},
		"age lowered":    {Rule{DeleteAfter: day}, Rule{DeleteAfter: time.Minute}, "a b c", ""},
		"keep lowered":   {Rule{Keep: 2}, Rule{Keep: 1}, "a b", "a"},
		"order changed":  {Rule{Keep: 2}, Rule{Keep: 2, ByName: true}, "a b c", "b c"},
		"marker dropped": {Rule{Keep: 1, Marker: "ok"}, Rule{Keep: 1}, "a b c", "a"},
		"settle lowered": {Rule{Keep: 1, Settle: day}, Rule{Keep: 1}, "a b c", "a"},
		"copy dropped":   {Rule{Keep: 1, CopyTo: "r:p"}, Rule{Keep: 1}, "a b c", "a"},
		"first deletion": {Rule{Code: "2+1"}, Rule{Keep: 1}, "a b c", "a"},
		"keep raised":    {Rule{Keep: 1}, Rule{Keep: 2}, "a b", "a b"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, x.old, "c/f=1", "b/f=1", "a/f=1")
			f.change(x.next)
			f.run(x.during)
			if r, want := All(f.View())[0], len(strings.Fields(x.during))-len(strings.Fields(x.after)); r.Postponed != want || r.GraceUntil.IsZero() != (want == 0) {
				t.Errorf("got %+v, want %d postponed deletions", r.Status, want)
			}
			f.sleep(durable.GracePeriod)
			f.run(x.after)
		})
	}
}

func TestIgnoringSizesWaits(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=large", "b/f=1")
	f.change(Rule{Keep: 1, AnySize: true})
	f.run("a b")
	f.sleep(durable.GracePeriod)
	f.run("b")
}

func TestNewMarkerPostponesOnlyItsOwnDeletions(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1, Marker: "old"}, "a/old=1", "a/new=1", "b/new=1", "c/old=1", "c/new=1")
	f.change(Rule{Keep: 1, Marker: "new"})
	f.run("b c")
}

func TestRepeatedChangesAndConfirmation(t *testing.T) {
	f := newFixture(t, Rule{Keep: 5}, "a=1", "b=1", "c=1", "d=1", "e=1")
	for _, keep := range []int64{4, 4, 3, 2, 1, 1} {
		f.change(Rule{Keep: keep})
		f.run("a b c d e")
	}
	f.write("f=1", "g=1")
	f.sleep(defaultSettle)
	f.run("a b c d e g") // later entries follow the new rule
	f.check(Set(t.Context(), f, f.spec))
	f.run("g")
}

func TestRemovalOfAnotherRuleWaits(t *testing.T) {
	for _, other := range []Spec{{Dir: "/run", Rule: Rule{Match: "a", Keep: 9}}, {Dir: "/run/a", Rule: Rule{Match: "*", Keep: 9}}} {
		f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1", "c/f=1")
		f.check(Set(t.Context(), f, other))
		_, err := RemoveWithGrace(t.Context(), f, other.Dir, other.Match, f.now)
		f.check(err)
		f.run("a c")
		f.sleep(durable.GracePeriod)
		f.run("c")
	}
}

func TestGracesFitTheRecord(t *testing.T) {
	long := strings.Repeat("<", maxText) // JSON escapes it
	s := Spec{Rule: Rule{Match: long[:255], Marker: long, CopyTo: long}, Dir: long, CopyPrefix: long}
	for range 3 * maxGraces {
		if s.addGrace(grace{Since: time.Now(), Rule: &s.Rule}); len(encode(s)) > volume.MaxJobData {
			t.Fatalf("%d graces take %d bytes", len(s.Graces), len(encode(s)))
		}
	}
}
