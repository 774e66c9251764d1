package lifecycle

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
)

// sealAsUser seals a directory as root on a client.
func (f *fixture) sealAsUser(dir cluster.Ino) {
	f.must(volume.BeginSeal{Dir: dir, User: volume.UserSealing(0)})
	f.must(volume.AdvanceSeal{ID: f.Index()})
}

// TestPurgeEndsUserSeals has users' seals below a purge rule and beside it, and moves one into the rule's
// directory later. The rule must end those that it covers, but not while it is paused, and not an administrator's.
func TestPurgeEndsUserSeals(t *testing.T) {
	f := newPurgeFixture(t, "user/f=1", "admin/f=1")
	home := f.create(cluster.RootIno, "home", cluster.TypeDirectory)
	moved := f.create(home, "set", cluster.TypeDirectory)
	f.create(moved, "f", cluster.TypeRegular)
	f.seal("admin")
	f.sealAsUser(f.ino("user"))
	f.sealAsUser(moved)
	purgeTwice := func(want string) { // the first pass begins the age of an unsealed file again
		t.Helper()
		f.sleep(2 * purgeAge)
		f.check(f.attempt())
		f.sleep(2 * purgeAge)
		f.runPurge(want)
	}

	f.paused = true
	f.runPurge("admin/f user/f")
	if !f.View().UnderSeal(f.ino("user")) {
		t.Error("a paused rule has ended a seal")
	}
	f.paused = false
	purgeTwice("admin/f")
	if !f.View().UnderSeal(moved) {
		t.Error("the rule has ended a seal outside its directory")
	}
	f.must(volume.Rename{FromDir: cluster.RootIno, FromName: "home", ToDir: f.dir, ToName: "home"})
	purgeTwice("admin/f")
	f.expectLogged("ended a user's seal", 2)
}

// TestUserSealOutlastsGracePeriod lowers a purge rule's age without confirmation. A user's seal must stay
// during the grace period, and end once the confirmed time is after it.
func TestUserSealOutlastsGracePeriod(t *testing.T) {
	f := newPurgeFixture(t, "user/f=1")
	dir := f.ino("user")
	f.sealAsUser(dir)
	f.spec.PurgeAfter = time.Hour
	f.check(SetWithGrace(t.Context(), f, f.spec, f.now))
	f.held = durable.GracePeriod
	for _, want := range []bool{true, true, false} {
		f.check(f.attempt())
		if got := f.View().UnderSeal(dir); got != want {
			t.Errorf("sealed: %t, want %t", got, want)
		}
		f.sleep(durable.GracePeriod)
	}
}

// TestPreviewDisregardsUserSeals seals the oldest entry as a user. The rule deletes it, so its preview must say so.
func TestPreviewDisregardsUserSeals(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	f.sealAsUser(f.ino("a"))
	entries, err := f.worker().Preview(t.Context(), f.spec)
	if err != nil || len(entries) != 2 || !entries[1].Delete {
		t.Errorf("got %+v, %v; want the deletion of a", entries, err)
	}
	f.run("b")
}

// TestUserSealPausesNoSavedRule backs a purge rule up while a user's seal below it is unfinished. A restore must not pause the rule.
func TestUserSealPausesNoSavedRule(t *testing.T) {
	f := newPurgeFixture(t, "user/f=1")
	f.sealAsUser(f.ino("user"))
	if rules := Save(f.View()).Rules; len(rules) != 1 || rules[0].Paused {
		t.Errorf("got %+v", rules)
	}
}

// TestForecast has a purge rule with a longer one inside it. Each tree must get the age of the rule that
// decides there, and a file must be purged just after the forecast time, and not before.
func TestForecast(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: purgeAge}, "f=1", "long/f=1")
	f.check(Set(t.Context(), f, Spec{Dir: "/run/long", Match: "*", PurgeAfter: 2 * purgeAge}))
	for tree, want := range map[string]time.Duration{"": purgeAge, "/run/x": purgeAge, "/run/long/x": 2 * purgeAge, "/home": 0} {
		if got := NewForecast(f.View(), tree).PurgeAfter(); got != want || Reaches(f.View(), tree) != (want > 0) {
			t.Errorf("%q: got the age %v, want %v", tree, got, want)
		}
	}
	due, forecast := map[string]time.Time{}, NewForecast(f.View(), "/run")
	root, _ := f.View().Inode(f.dir)
	_, err := treescan.Survey{
		Source: f.worker().Source, Report: func([]treescan.Row, uint64) error { return nil },
		Each: func(file *treescan.File, _ *treescan.Usage) { due[file.Path()], _ = forecast.Due(file) },
	}.Run(t.Context(), root)
	f.check(err)
	if later := due["long/f"].Sub(due["f"]).Round(time.Hour); later != purgeAge {
		t.Errorf("the inner rule's file is due %v later, want %v", later, purgeAge)
	}
	f.now = due["f"].Add(-time.Second)
	f.runPurge("f long/f")
	f.now = due["f"].Add(time.Second)
	f.runPurge("long/f")
}

// TestBeingFilled checks that the trees at, above and below a running import count as being filled, and no other.
func TestBeingFilled(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	before := HasUnfinished(f.View())
	f.beginImport("set", "f=1")
	if after := HasUnfinished(f.View()); before || !after {
		t.Errorf("the volume has an unfinished tree before the import: %t, and during it: %t", before, after)
	}
	for tree, want := range map[string]bool{"/run": true, "/run/set": true, "/run/set/sub": true, "/run/other": false} {
		if got := BeingFilled(f.View(), tree); got != want {
			t.Errorf("%q: got %t, want %t", tree, got, want)
		}
	}
}

// TestUserSealThatCannotBeEnded checks that a pass fails if it cannot learn of a pause or commit the unseal,
// and that it leaves a seal that an administrator has just taken over.
func TestUserSealThatCannotBeEnded(t *testing.T) {
	f := newPurgeFixture(t, "user/f=1")
	dir := f.ino("user")
	f.sealAsUser(dir)
	expect := func(w Worker, want error) {
		t.Helper()
		if err := f.attemptWith(w); !errors.Is(err, want) || !f.View().UnderSeal(dir) {
			t.Fatalf("got the error %v and the seals %+v, want %v", err, f.View().Seals(), want)
		}
	}
	cutOff := f.worker()
	cutOff.Net.ClusterPaused = func(context.Context) (bool, error) { return false, cluster.EIO }
	expect(cutOff, cluster.EIO)
	f.failOnce(volume.KindBeginUnseal)
	expect(f.worker(), cluster.EIO)
	f.once(volume.KindBeginUnseal, func(fsm.Body) { f.must(volume.BeginSeal{Dir: dir}) })
	expect(f.worker(), nil)
	f.expectLogged("ended a user's seal", 0)
}

// TestUserSealIsEndedOnce runs a rule twice while the front-ends have yet to confirm an unseal. The rule must not
// begin that again or touch the entry meanwhile, and must leave the record of a user's seal that has failed.
func TestUserSealIsEndedOnce(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	f.must(volume.Link{Ino: f.ino("b/f"), Dir: cluster.RootIno, Name: "link"})
	f.sealAsUser(f.ino("a"))
	f.advanceSeal(f.View().Seals()[0].ID)
	f.sealAsUser(f.ino("b"))
	f.sleep(time.Hour)
	f.once(volume.KindDetachUnit, func(fsm.Body) { t.Error("the rule tries to delete a sealed entry") })
	f.run("a b")
	f.run("a b")
	f.expectLogged("ended a user's seal", 1)
	if s := f.View().Seals(); len(s) != 2 || s[0].State != volume.Unsealing || s[1].State != volume.SealLinked {
		t.Errorf("got the seals %+v", s)
	}
}

// TestPreviewOfSealedDirectory seals the rule's own directory. The preview must show a deletion only while the seal is a user's.
func TestPreviewOfSealedDirectory(t *testing.T) {
	f := newFixture(t, Rule{DeleteAfter: time.Minute}, "a/f=1")
	f.sealAsUser(f.dir)
	f.advanceSeal(f.View().Seals()[0].ID)
	for _, want := range []bool{true, false} {
		if entries, err := f.worker().Preview(t.Context(), f.spec); err != nil || len(entries) != 1 || entries[0].Delete != want {
			t.Errorf("got %+v, %v; want a deletion: %t", entries, err, want)
		}
		f.must(volume.BeginSeal{Dir: f.dir})
	}
}

// TestEndOfUserSealExposesEntries checks that the administrator who ends a user's seal learns what the rule will then delete.
func TestEndOfUserSealExposesEntries(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	f.sealAsUser(f.ino("a"))
	if got := f.postpone(Unsealing(&f.View().Seals()[0])); got != "a" {
		t.Errorf("the unseal exposes %q", got)
	}
}
