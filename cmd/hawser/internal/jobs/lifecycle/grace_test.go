package lifecycle

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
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
	for _, other := range []Spec{{Dir: "/run", Match: "a", Keep: 9}, {Dir: "/run/a", Match: "*", Keep: 9}} {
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
	s := Spec{Match: long[:255], Marker: long, CopyTo: long, Dir: long, CopyPrefix: long}
	for range 3 * maxGraces {
		if s.addGrace(grace{Since: time.Now(), Rule: &s.Rule}); len(encode(s)) > volume.MaxJobData {
			t.Fatalf("%d graces take %d bytes", len(s.Graces), len(encode(s)))
		}
	}
}

// TestWhichChangesWait checks that a change begins a grace period only if the rule can then delete more.
func TestWhichChangesWait(t *testing.T) {
	full := Rule{Match: "*", Marker: "ok", Settle: time.Minute, Keep: 2, ByName: true, DeleteAfter: time.Hour, CopyTo: "r:p"}
	longer := full
	longer.Keep, longer.DeleteAfter = 3, 2*time.Hour
	purge := func(after time.Duration) Rule { return Rule{Match: "*", PurgeAfter: after} }
	for name, x := range map[string]struct {
		old, next Rule
		waits     bool
	}{
		"no change":               {full, full, false},
		"more is kept":            {full, longer, false},
		"no more deletions":       {full, Rule{Match: "*", Code: "2+1"}, false},
		"a new rule":              {Rule{}, full, true},
		"a new rule that moves":   {Rule{}, Rule{Match: "*", Code: "2+1"}, false},
		"a new purge rule":        {Rule{}, purge(time.Hour), true},
		"the same purge rule":     {purge(time.Hour), purge(time.Hour), false},
		"a later purge":           {purge(time.Minute), purge(2 * time.Minute), false},
		"an earlier purge":        {purge(2 * time.Hour), purge(time.Hour), true},
		"a purge instead":         {Rule{Match: "*", Keep: 1}, purge(time.Hour), true},
		"entries instead of that": {purge(time.Hour), Rule{Match: "*", Keep: 1}, true},
	} {
		r := Record{Rule: x.old}
		r.replaceWithGrace(Spec{Rule: x.next}, time.Unix(1e9, 0))
		if waits := len(r.Graces) > 0; waits != x.waits {
			t.Errorf("%s: got the graces %+v", name, r.Graces)
		}
	}
}

// TestEndedGracesMakeRoom changes a rule just when as many graces as fit have ended. They must be dropped,
// so that the new grace postpones only its own deletions.
func TestEndedGracesMakeRoom(t *testing.T) {
	first := grace{Since: time.Unix(1e9, 0), Rule: &Rule{Keep: 3}}
	s := Spec{Graces: slices.Repeat([]grace{first}, maxGraces)}
	next := grace{Since: first.until(), Rule: &Rule{Keep: 2}}
	s.addGrace(next)
	if len(s.Graces) != 1 || s.Graces[0].Rule != next.Rule {
		t.Errorf("got %+v", s.Graces)
	}
}

// TestLimitsOfGrace lowers a rule's number at the instant at which an entry is created, and writes to the entry later.
// Its deletion must wait for exactly the grace period.
func TestLimitsOfGrace(t *testing.T) {
	f := newFixture(t, Rule{Keep: 2})
	f.write("a=1")
	a, _ := f.View().Inode(f.ino("a"))
	since := time.Unix(0, int64(a.Btime))
	f.spec.Keep = 1
	f.check(SetWithGrace(t.Context(), f, f.spec, since))
	f.write("a=2", "b=1")
	w := f.worker()
	for age, due := range map[time.Duration]bool{durable.GracePeriod - 1: false, durable.GracePeriod: true} {
		w.Now = func() time.Time { return since.Add(age) }
		entries, err := w.Preview(t.Context(), f.spec)
		if err != nil || len(entries) != 2 || !entries[1].Delete || entries[1].due() != due {
			t.Errorf("after %v: got %+v, %v", age, entries, err)
		}
	}
}

// TestRemovalDelaysOnlyAffectedRules removes the first of several rules. Only a rule that deletes, and may have
// skipped entries because of the removed rule, gets a grace. The rule must stay if that grace cannot be stored.
func TestRemovalDelaysOnlyAffectedRules(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	for _, s := range []Spec{
		{Dir: "/run", Match: "#a", Keep: 9},
		{Dir: "/run", Match: "?a", Code: "2+1"},
		{Dir: "/unrelated", Match: "*", Keep: 1},
	} {
		f.check(Set(t.Context(), f, s))
	}
	if _, err := RemoveWithGrace(t.Context(), f, "/run", "missing", f.now); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("the removal of a missing rule: got %v", err)
	}
	f.failOnce(volume.KindPutJob)
	if _, err := RemoveWithGrace(t.Context(), f, "/run", "#a", f.now); !errors.Is(err, cluster.EIO) || len(All(f.View())) != 4 {
		t.Fatalf("without the grace: got %v and the rules %+v", err, All(f.View()))
	}
	_, err := RemoveWithGrace(t.Context(), f, "/run", "#a", f.now)
	f.check(err)
	for _, r := range All(f.View()) {
		if waits := len(r.Graces) > 0; waits != (r.key() == f.spec.key()) {
			t.Errorf("the rule %s has the graces %+v", r.key().Name, r.Graces)
		}
	}
}

// TestGraceOfRemovedRule removes a rule just before it gets a grace because of another rule's removal. The latter must
// fail, and the former rule must not come back.
func TestGraceOfRemovedRule(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	f.check(Set(t.Context(), f, Spec{Dir: "/run", Match: "a", Keep: 9}))
	f.once(volume.KindPutJob, func(fsm.Body) {
		_, err := Remove(t.Context(), f, f.spec.Dir, f.spec.Match)
		f.check(err)
	})
	_, err := RemoveWithGrace(t.Context(), f, "/run", "a", f.now)
	if jobs := f.View().Jobs(JobType); !errors.Is(err, cluster.EAGAIN) || len(jobs) != 1 {
		t.Errorf("got %v and the jobs %+v", err, jobs)
	}
}

// TestIsMarker checks that only the markers of a rule and of its earlier versions count, and that a version without one adds none.
func TestIsMarker(t *testing.T) {
	s := Spec{Marker: "new", Graces: []grace{{}, {Rule: &Rule{}}, {Rule: &Rule{Marker: "old"}}}}
	for name, want := range map[string]bool{"new": true, "old": true, "data": false, "": false} {
		if got := s.isMarker(name); got != want {
			t.Errorf("%q: got %v", name, got)
		}
	}
}

// TestNewRuleWaits sets a first rule without a confirmation. It must list its deletions, and make them an hour later.
func TestNewRuleWaits(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a=1", "b=1")
	_, err := Remove(t.Context(), f, f.spec.Dir, f.spec.Match)
	f.check(err)
	entries, err := f.worker().Preview(t.Context(), f.spec)
	f.check(err)
	if len(entries) != 2 || entries[1].NotBefore.IsZero() {
		t.Errorf("got the preview %+v", entries)
	}
	f.change(Rule{Keep: 1})
	f.run("a b")
	f.sleep(durable.GracePeriod)
	f.run("b")
}
