package lifecycle

import (
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// restoreRules replaces the fixture's rule with those that a backup has saved.
func (f *fixture) restoreRules(saved backup.Rules, remotes backup.RemoteMap) {
	j, _ := f.View().Job(f.spec.key())
	f.must(volume.DeleteJob{JobKey: j.JobKey, ID: j.ID})
	for _, rule := range saved.Rules {
		f.check(Restore(f.Context(), f, rule, remotes))
	}
}

// TestRestoredRuleKeepsItsPause restores a paused rule on another volume. It must delete nothing until
// it is resumed, even if the first attempt fails before the pause.
func TestRestoredRuleKeepsItsPause(t *testing.T) {
	for _, rule := range bothKinds {
		f := newFixture(t, rule, "a=1")
		f.changeGuard(volume.GuardPause)
		saved := Save(f.View())

		g := newFixture(t, rule, "a=1")
		g.restoreRules(backup.Rules{}, nil)
		g.failOnce(volume.KindChangeGuard)
		err := Restore(t.Context(), g, saved.Rules[0], nil)
		if j, _ := g.View().Job(g.spec.key()); err == nil || j.State == volume.JobActive {
			t.Errorf("without its pause, the rule's job is %+v (%v)", j, err)
		}
		g.check(Restore(t.Context(), g, saved.Rules[0], nil))
		g.run("a")
		g.changeGuard(volume.GuardResume)
		g.run("")
	}
}

// TestRestoredRuleSparesRestoredEntry saves a rule that has seen an entry come back from a snapshot. It must
// also spare that entry on a volume that has the same inodes, but no record of that restore.
func TestRestoredRuleSparesRestoredEntry(t *testing.T) {
	rule := Rule{DeleteAfter: time.Minute}
	f := newFixture(t, rule, "a/f=1")
	f.must(volume.CreateSnapshot{Name: "s"})
	f.must(volume.BeginRestore{Snapshot: 1, Source: f.ino("a"), Dir: f.dir, Name: "back"})
	f.must(volume.StepRestore{ID: f.Index()})
	f.sleep(time.Hour)
	f.run("back")
	saved := Save(f.View())
	if len(saved.RestoreTimes) != 1 {
		t.Errorf("got the times %v, want that of the restore", saved.RestoreTimes)
	}

	g := newFixture(t, rule, "other/f=22", "back/f=1")
	g.restoreRules(saved, nil)
	g.run("back")
}

// TestSavedRules checks that an unfinished seal pauses only the rule that covers it, that an outer rule yields
// to an inner one, and that a restored rule gets the new cluster's remote.
func TestSavedRules(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: time.Hour}, "set/f=1", "job/step-1/f=1")
	inner := Spec{Dir: "/run/job", Rule: Rule{Match: "step-*", Keep: 1, Remote: "old"}, RemoteID: 1}
	f.check(Set(t.Context(), f, inner))
	f.must(volume.BeginSeal{Dir: f.ino("set"), Path: "/run/set"})
	saved := Save(f.View())
	if r := saved.Rules; len(r) != 2 || !r[0].Paused || r[1].Paused || !slices.Equal(r[0].YieldsTo, []int{1}) || r[1].YieldsTo != nil {
		t.Fatalf("got %+v", saved)
	}
	g := newFixture(t, Rule{Keep: 1})
	g.restoreRules(saved, backup.RemoteMap{1: {ID: 7, Name: "new"}})
	if got := All(g.View()); len(got) != 2 || got[1].RemoteID != 7 || got[1].Remote != "new" {
		t.Errorf("got %+v", got)
	}
}

// TestRestoredFileKeepsNewerCopy restores files of which one was modified and copied again after their backup. The
// rule must not replace that object with the older file, and must still update the copy of the other file later.
func TestRestoredFileKeepsNewerCopy(t *testing.T) {
	rule, files := Rule{CopyTo: "r:p"}, []string{"a/f=1", "b/f=1"}
	f := newFixture(t, rule, files...)
	saved := Save(f.View())
	f.write("a/f=2", "b/f=1")
	f.sleep(time.Hour)
	f.run("a b")

	g := newFixture(t, rule, files...)
	g.bucket = f.bucket
	g.restoreRules(saved, backup.RemoteMap{1: {ID: 1, Name: "r"}})
	g.run("a b")
	g.expectBucket("a/f=2 a~/f=1 b/f=1")
	g.write("b/f=3")
	g.sleep(time.Hour)
	g.run("a b")
	g.expectBucket("a/f=2 a~/f=1 b/f=3")
}
