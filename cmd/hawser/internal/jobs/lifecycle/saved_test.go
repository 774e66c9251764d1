package lifecycle

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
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
	inner := Spec{Dir: "/run/job", Match: "step-*", Keep: 1, Remote: "old", RemoteID: 1}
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
		{Spec{Remote: "a", RemoteID: 1}, Spec{Remote: "lake", RemoteID: 7}, []cluster.RemoteID{1}},
		{Spec{CopyTo: "b:p", CopyRemote: 2}, Spec{CopyTo: "sea:p", CopyRemote: 8}, []cluster.RemoteID{2}},
		{Spec{CopyTo: "s3://b/p", CopyRemote: 2}, Spec{CopyTo: "s3://b/p", CopyRemote: 8}, []cluster.RemoteID{2}},
	} {
		f := newFixture(t, Rule{Keep: 1})
		c.saved.Dir, c.saved.Match = "/run", "*"
		c.want.Dir, c.want.Match = "/run", "*"
		rule := Record{Spec: c.saved, Copies: []uint64{1}, Activity: "copying"}.save()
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

// unfinishedWork leaves a tree below /run in each of the states that no restore continues.
var unfinishedWork = map[string]func(f *fixture, root string){
	"import": func(f *fixture, root string) {
		ino := f.ino(root)
		spec, cursor := fmt.Sprintf(`{"remote":1,"root":%d,"pass":1}`, ino), fmt.Sprintf(`{"phase":%q}`, importer.Listing)
		f.putJob(durable.DirKey(importer.JobType, ino), volume.JobActive, spec, cursor)
	},
	"migration": func(f *fixture, root string) {
		ino := f.ino(root)
		f.putJob(durable.DirKey(migrate.JobType, ino), volume.JobActive, fmt.Sprintf(`{"root":%d}`, ino), "{}")
	},
	"marking seal":  func(f *fixture, root string) { f.must(volume.BeginSeal{Dir: f.ino(root), Path: "/run/" + root}) },
	"flushing seal": func(f *fixture, root string) { f.seal(root) },
}

// TestUnfinishedTreePausesSavedRule saves a rule for /run/x/y beside three unfinished trees. The rule must
// be paused if it reaches any of them, whether that tree is above its directory, is that directory, or is below it.
func TestUnfinishedTreePausesSavedRule(t *testing.T) {
	for name, begin := range unfinishedWork {
		for _, rule := range []Rule{{Match: "step-*", Keep: 1}, {Match: "step-*", DeleteAfter: time.Hour}, {Match: "*", PurgeAfter: time.Hour}} {
			for root, paused := range map[string]bool{
				"x": true, "x/y": true, "x/y/step-1": true, "x/y/step-1/d": true, "x/y/other": rule.Purges(), "x/z": false,
			} {
				f := newFixture(t, Rule{Keep: 1}, "a/f=1", "x/y/step-1/d/f=1", "x/y/other/f=1", "x/z/f=1", "z/f=1")
				f.removeRule()
				f.check(Set(t.Context(), f, Spec{Dir: "/run/x/y", Rule: rule}))
				for _, tree := range []string{"a", root, "z"} {
					begin(f, tree)
				}
				saved := Save(f.View())
				if len(saved.Rules) != 1 || saved.Rules[0].Paused != paused {
					t.Errorf("%s of %s, %+v: got %+v, want paused %v", name, root, rule, saved.Rules, paused)
				}
				if want := []cluster.Ino{f.ino("a"), f.ino(root), f.ino("z")}; !slices.Equal(saved.Unfinished, want) {
					t.Errorf("%s of %s: got the unfinished trees %v, want %v", name, root, saved.Unfinished, want)
				}
			}
		}
	}
}

// TestRestoredRuleSparesUnfinishedTree restores a rule on a volume that has the files of an unfinished tree, but
// nothing that protects them. A volume without rules must still name the tree.
func TestRestoredRuleSparesUnfinishedTree(t *testing.T) {
	for name, begin := range unfinishedWork {
		for _, rule := range bothKinds {
			f := newFixture(t, rule, "a/f=1")
			begin(f, "a")
			g := newFixture(t, rule, "a/f=1")
			g.restoreRules(Save(f.View()), nil)
			g.sleep(2 * durable.GracePeriod)
			g.runPurge("a/f")
			g.changeGuard(volume.GuardResume)
			g.runPurge("")

			f.restoreRules(backup.Rules{}, nil)
			if saved := Save(f.View()); !slices.Equal(saved.Unfinished, []cluster.Ino{f.ino("a")}) {
				t.Errorf("%s: without rules, got %+v", name, saved)
			}
		}
	}
}

// TestEachRuleIsSavedAlone saves nested rules of both kinds. Each must keep its own pause and form, and name all rules that shield files from it.
func TestEachRuleIsSavedAlone(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: time.Hour}, "a/b/f=1", "c/f=1")
	paused := Spec{Dir: "/run/a/b", Match: "*", Keep: 1, Code: "2+1", CodeAfter: time.Hour}
	for _, s := range []Spec{
		{Dir: "/run/a", Match: "*", DeleteAfter: time.Hour}, paused, {Dir: "/run/c", Match: "*", Disk: "hdd"},
	} {
		f.check(Set(t.Context(), f, s))
	}
	f.spec = paused
	f.changeGuard(volume.GuardPause)
	want := map[string]struct {
		paused   bool
		form     backup.Form
		yieldsTo []string
	}{
		"/run":     {form: backup.Form{Copies: 1}, yieldsTo: []string{"/run/a", "/run/a/b", "/run/c"}},
		"/run/a":   {form: backup.Form{Copies: 1}, yieldsTo: []string{"/run/a/b"}},
		"/run/a/b": {paused: true, form: backup.Form{Copies: 1, Code: cluster.Code{K: 2, M: 1}}},
		"/run/c":   {form: backup.Form{Copies: 1, Disk: cluster.HDD}},
	}
	rules, saved := All(f.View()), Save(f.View())
	if len(saved.Rules) != len(want) {
		t.Fatalf("got %+v", saved)
	}
	for i, rule := range saved.Rules {
		var yieldsTo []string
		for _, other := range rule.YieldsTo {
			yieldsTo = append(yieldsTo, rules[other].Dir)
		}
		slices.Sort(yieldsTo)
		if w := want[rules[i].Dir]; rule.Paused != w.paused || rule.Form != w.form || !slices.Equal(yieldsTo, w.yieldsTo) {
			t.Errorf("%s: got the pause %v, the form %v and %q, want %+v", rules[i].Dir, rule.Paused, rule.Form, yieldsTo, w)
		}
	}
	g := newFixture(t, Rule{Keep: 1})
	g.restoreRules(saved, nil)
	if again := Save(g.View()); !reflect.DeepEqual(again, saved) {
		t.Errorf("the restored rules are %+v, want %+v", again, saved)
	}
}

// TestSavedRuleKeepsItsState checks that a restored rule has all that keeps it from deleting, and loses only what
// describes the old volume's bucket and scan.
func TestSavedRuleKeepsItsState(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	since := f.now.UTC()
	want := Record{
		Dir: "/run/*", Glob: true, Consented: 5, RemoteID: 1, CopyRemote: 2, CopyPrefix: "p/",
		Match: "step-*", Marker: "ok", Settle: time.Hour, Keep: 3, DeleteAfter: time.Hour, Trash: time.Hour, Brake: 10, Remote: "a", CopyTo: "b:p",
		Graces:   []grace{{Since: since, Rule: &Rule{Keep: 4}}, {Since: since, Unsealed: []cluster.Ino{7, 8}}},
		Deleted:  3,
		Deleting: &deletion{Dir: 2, Ino: 9, Name: []byte("step-1")}, Claims: true, Widened: since,
		Fingerprints: []uint32{1, 2}, Restored: []cluster.Ino{3, 4}, RestoredRanges: []inoRange{{5, 6}, {10, 12}},
	}
	running := want
	running.Copies, running.Activity, running.Resume = []uint64{1}, "copying", &purgeProgress{Files: 10}
	rule := running.save()
	if !slices.Equal(rule.Remotes, []cluster.RemoteID{1, 2}) {
		t.Errorf("the rule uses the remotes %v", rule.Remotes)
	}
	f.restoreRules(backup.Rules{Rules: []backup.Rule{rule}}, backup.RemoteMap{1: {ID: 2, Name: "a"}, 2: {ID: 1, Name: "b"}})
	want.RemoteID, want.CopyRemote = 2, 1
	if got := All(f.View()); !reflect.DeepEqual(got, []Record{want}) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// TestRestoredRuleKeepsItsGracePeriod saves a rule just after a change that deletes more.
func TestRestoredRuleKeepsItsGracePeriod(t *testing.T) {
	files := []string{"a=1", "b=1"}
	f, g := newFixture(t, Rule{Keep: 2}, files...), newFixture(t, Rule{Keep: 2}, files...)
	f.change(Rule{Keep: 1})
	g.restoreRules(Save(f.View()), nil)
	g.run("a b")
	g.sleep(durable.GracePeriod + time.Minute)
	g.run("b")
}

// TestAllRestoreTimesAreSaved has the times of two restores from snapshots, two extractions and two earlier backups, and no rule.
func TestAllRestoreTimesAreSaved(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1")
	f.removeRule()
	want := []cluster.Time{5, 6}
	f.must(volume.KeepRestoreTimes{Times: want})
	f.must(volume.CreateSnapshot{Name: "s"})
	for _, name := range []string{"b", "c"} {
		extracted, _ := f.View().Inode(f.ino("extracted-" + name))
		f.putJob(volume.JobKey{Type: backup.TypeExtract, Name: name}, volume.JobDone, "", fmt.Sprintf(`{"staging":{"copy":%d}}`, extracted.Ino))
		f.must(volume.BeginRestore{Snapshot: 1, Source: f.ino("a"), Dir: f.dir, Name: name})
		want = append(want, extracted.Btime, cluster.Time(f.now.UnixNano()))
	}
	if got := Save(f.View()).RestoreTimes; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
