package lifecycle

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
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

// advanceSeal plays the front-end's part, and takes a seal that has marked its tree to Sealed.
func (f *fixture) advanceSeal(id uint64) {
	f.Helper()
	_, err := rollbackVolume{f}.propose(f.Context(), volume.ConfirmSeal{ID: id, State: volume.SealFlushing})
	f.check(err)
	f.must(volume.AdvanceSeal{ID: id})
}

// TestWhichSavedRulesArePaused checks that a seal pauses a saved rule only until it has finished or failed, and that a
// rule that deletes nothing is neither paused nor waits for another rule.
func TestWhichSavedRulesArePaused(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "x/set/f=1")
	f.check(Set(t.Context(), f, purgeRule("/run/x", "*", 1)))
	expect := func(paused bool) {
		t.Helper()
		if r := Save(f.View()).Rules; r[0].Paused || r[0].YieldsTo != nil || r[1].Paused != paused {
			t.Errorf("with the seals %+v, got %+v", f.View().Seals(), r)
		}
	}
	f.must(volume.Link{Ino: f.ino("x/set/f"), Dir: f.ino("x/other"), Name: "f"})
	seal := f.seal("x/set")
	expect(true)
	f.advanceSeal(seal.ID)
	expect(false)
	if failed := f.seal("x/other"); failed.State != volume.SealOverlaps {
		t.Fatalf("a seal that shares a file is %+v", failed)
	}
	expect(false)
	f.must(volume.BeginUnseal{ID: seal.ID})
	expect(false)
}

// TestRestoreTimesOutlastSecondRestore backs up a volume that has the time of a restore from its own backup.
func TestRestoreTimesOutlastSecondRestore(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	times := []cluster.Time{5}
	f.must(volume.KeepRestoreTimes{Times: times})
	if got := Save(f.View()).RestoreTimes; !slices.Equal(got, times) {
		t.Errorf("got %v, want %v", got, times)
	}
}

// TestRemotesOfSavedRule checks that a saved rule names the remotes that it writes to, which keeps it out of a
// rehearsal, and that the restored rule has the new cluster's ids and names for them.
func TestRemotesOfSavedRule(t *testing.T) {
	remotes := backup.RemoteMap{1: {ID: 7, Name: "lake"}, 2: {ID: 8, Name: "sea"}}
	for _, c := range []struct {
		saved, want Spec
		uses        []cluster.RemoteID
	}{
		{Spec{Rule: Rule{Remote: "a"}, RemoteID: 1}, Spec{Rule: Rule{Remote: "lake"}, RemoteID: 7}, []cluster.RemoteID{1}},
		{Spec{Rule: Rule{CopyTo: "b:p"}, CopyRemote: 2}, Spec{Rule: Rule{CopyTo: "sea:p"}, CopyRemote: 8}, []cluster.RemoteID{2}},
		{Spec{Rule: Rule{CopyTo: "s3://b/p"}, CopyRemote: 2}, Spec{Rule: Rule{CopyTo: "s3://b/p"}, CopyRemote: 8}, []cluster.RemoteID{2}},
	} {
		f := newFixture(t, Rule{Keep: 1})
		c.saved.Dir, c.saved.Match = "/run", "*"
		c.want.Dir, c.want.Match = "/run", "*"
		rule := Record{Spec: c.saved, cursor: cursor{Copies: []uint64{1}, Status: Status{Activity: "copying"}}}.save()
		if !slices.Equal(rule.Remotes, c.uses) {
			t.Errorf("%+v uses the remotes %v, want %v", c.saved, rule.Remotes, c.uses)
		}
		f.restoreRules(backup.Rules{Rules: []backup.Rule{rule}}, remotes)
		if got := All(f.View())[0]; !reflect.DeepEqual(got, Record{Spec: c.want}) {
			t.Errorf("got %+v, want %+v", got, c.want)
		}
	}
}

// TestRestoreOfRuleCanBeRepeated checks that a restore that fails leaves no rule, that its repetition starts
// the rule's job, and that a further repetition does not undo what the administrator has changed.
func TestRestoreOfRuleCanBeRepeated(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a=1", "b=1", "c=1")
	saved := Save(f.View()).Rules[0]
	saved.Paused = true
	f.restoreRules(backup.Rules{}, nil)
	expectFailure := func(rule backup.Rule, text string) {
		t.Helper()
		err := Restore(t.Context(), f, rule, nil)
		if jobs := f.View().Jobs(JobType); err == nil || !strings.Contains(err.Error(), text) || len(jobs) > 0 {
			t.Fatalf("got the error %v and the jobs %+v, want %q", err, jobs, text)
		}
	}
	expectFailure(backup.Rule{Name: saved.Name, Spec: saved.Spec, State: []byte("[]")}, "corrupt")
	f.failOnce(volume.KindPutJob)
	expectFailure(saved, cluster.EIO.Error())
	f.once(volume.KindChangeGuard, func(fsm.Body) {
		f.once(volume.KindPutJob, func(fsm.Body) { f.restoreRules(backup.Rules{}, nil) })
	})
	expectFailure(saved, "removed at the same time")

	f.check(Restore(t.Context(), f, saved, nil))
	if j, _ := f.View().Job(f.spec.key()); j.State != volume.JobActive {
		t.Errorf("the restored rule does not run: %+v", j)
	}
	if got := f.View().DeletionGuard(f.spec.key()).Title; got != saved.Name {
		t.Errorf("health calls the paused rule %q", got)
	}
	f.changeGuard(volume.GuardResume)
	f.spec.Keep = 2
	f.check(Set(t.Context(), f, f.spec))
	f.check(Restore(t.Context(), f, saved, nil))
	f.run("b c")
}
