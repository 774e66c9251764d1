package lifecycle

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/rollback"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// moveIn moves an entry of dir away and back, as if it had come from elsewhere.
func (f *fixture) moveIn(dir cluster.Ino, name string) {
	f.must(volume.Rename{FromDir: dir, FromName: name, ToDir: cluster.RootIno, ToName: "away"})
	f.must(volume.Rename{FromDir: cluster.RootIno, FromName: "away", ToDir: dir, ToName: name, Dated: true})
}

// consent sets the rule again with a confirmation.
func (f *fixture) consent() {
	f.spec.Consented = cluster.Time(f.now.UnixNano())
	f.check(Set(f.Context(), f, f.spec))
}

// TestAgeCountsFromArrival brings old files under each kind of rule in several ways. They must stay for one period.
func TestAgeCountsFromArrival(t *testing.T) {
	migrated := func(f *fixture) {
		key := durable.DirKey(migrate.JobType, f.ino("a"))
		spec := fmt.Appendf(nil, `{"root":%d}`, f.ino("a"))
		f.must(volume.PutJob{Job: volume.Job{JobKey: key, State: volume.JobDone, Spec: spec, Cursor: []byte("{}")}})
	}
	for name, c := range map[string]struct {
		arrive func(*fixture)
		stays  string
	}{
		"an entry":             {func(f *fixture) { f.moveIn(f.dir, "a") }, "a/d/f"},
		"a subdirectory":       {func(f *fixture) { f.moveIn(f.ino("a"), "d") }, "a/d/f"},
		"a file":               {func(f *fixture) { f.moveIn(f.dir, "b") }, "b"},
		"the rule's directory": {func(f *fixture) { f.moveIn(cluster.RootIno, "run") }, "a/d/f b"},
		"a long migration":     {migrated, "a/d/f"},
		"the end of a migration": {func(f *fixture) {
			now := f.now
			f.sleep(-purgeAge / 2)
			migrated(f)
			f.now = now
			j, _ := f.View().Job(durable.DirKey(migrate.JobType, f.ino("a")))
			f.must(volume.PutJob{Job: j})
		}, "a/d/f"},
		"a file inside an entry": {func(f *fixture) { f.moveIn(f.ino("a/d"), "f") }, "a/d/f"},
		"a forgotten migration": {func(f *fixture) {
			migrated(f)
			f.check(migrate.Forget(f.Context(), rollbackVolume{f}, f.ino("a")))
		}, "a/d/f"},
		"a rollback": {func(f *fixture) {
			v := rollbackVolume{f}
			snapshot, err := v.CreateSnapshot(f.Context(), "old")
			f.check(err)
			f.rename(f.ino("a"), "d", "e")
			w := rollback.Worker{Volume: v, Propose: v.propose, Dirty: f.worker().Dirty, Report: func(rollback.Progress) {}}
			_, _, err = w.Run(f.Context(), rollback.Target{Dir: f.dir, Path: "/run", Snapshot: snapshot, Source: f.dir})
			f.check(err)
		}, "a/d/f"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, rule := range []Rule{{PurgeAfter: purgeAge}, {DeleteAfter: purgeAge}} {
				f := newFixture(t, rule, "a/d/f=1", "b=1")
				f.sleep(purgeAge)
				c.arrive(f)
				f.sleep(purgeAge - time.Minute)
				f.runPurge(c.stays)
				f.sleep(2 * time.Minute)
				f.runPurge("")
			}
		})
	}
}

// TestSurplusArrivalWaits checks that an old entry which is moved beside newer ones gets a grace period,
// and that a checkpoint which was renamed into its place gets none.
func TestSurplusArrivalWaits(t *testing.T) {
	for _, endWait := range []func(*fixture){(*fixture).consent, func(f *fixture) { f.sleep(durable.GracePeriod) }} {
		f := newFixture(t, Rule{Keep: 1}, "old/f=1")
		for _, name := range []string{"a", "b"} {
			f.write(name + "/f=1")
			f.moveIn(f.dir, name)
		}
		f.moveIn(f.dir, "old")
		f.sleep(defaultSettle)
		f.run("b old")
		endWait(f)
		f.run("b")
	}
}

// TestCopyOfOldFilesWaits copies files with their old times into an entry, as cp -p does. That is an arrival too.
func TestCopyOfOldFilesWaits(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1, AnySize: true}, "new/f=1", "old/a=", "old/z=")
	for _, name := range []string{"old/a", "old/z"} {
		f.setAttr(name, cluster.SetAttr{Mask: cluster.SetMtime, Mtime: 1})
	}
	f.sleep(durable.GracePeriod)
	f.write("old/m=1")
	f.setAttr("old/m", cluster.SetAttr{Mask: cluster.SetMtime, Mtime: 1})
	f.sleep(durable.GracePeriod / 2)
	f.setAttr("old/m", cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o600}) // a later change is no arrival
	f.sleep(durable.GracePeriod/2 - time.Minute)
	f.run("new old")
	f.sleep(2 * time.Minute)
	f.run("new")
}

// TestArrivalCoversDeepSiblings checks that the arrival of a directory protects the files of all directories below it.
func TestArrivalCoversDeepSiblings(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: purgeAge}, "a/d/e/f=1", "a/d/g/f=1", "a/d/f=1", "b/f=1")
	f.sleep(purgeAge)
	f.moveIn(f.dir, "a")
	f.runPurge("a/d/e/f a/d/f a/d/g/f")
}

// TestPurgeSparesTreesOfJobs checks that the staging directory of an extraction and an entry that a rule has
// detached stay, and that the same names protect nothing else.
func TestPurgeSparesTreesOfJobs(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: purgeAge}, ".hawser-staging/f=1", "detached/f=1", "imitated/f=1")
	f.consent()
	detached, imitated := f.ino("detached"), f.ino("imitated")
	f.rename(f.dir, "detached", volume.DetachedName(detached))
	f.rename(f.dir, "imitated", volume.DetachedName(imitated))
	f.putJob(volume.JobKey{Type: backup.TypeExtract, Name: "x"}, volume.JobActive, "", fmt.Sprintf(`{"staging":{"ino":%d}}`, f.ino(".hawser-staging")))
	other := Spec{Dir: "/elsewhere", Match: "*", Keep: 1}
	f.putJob(other.key(), volume.JobActive, string(encode(other)), string(encode(cursor{Deleting: &deletion{Dir: f.dir, Ino: detached}})))
	f.sleep(2 * purgeAge)
	want := []string{".hawser-staging/f", volume.DetachedName(detached) + "/f"}
	slices.Sort(want)
	f.runPurge(strings.Join(want, " "))
}

// TestDisplacedEntryWaits moves in an old entry with a higher name. The newer entry must get a grace period.
func TestDisplacedEntryWaits(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1, ByName: true}, "step-9000/f=1", "step-1/f=1")
	f.moveIn(f.dir, "step-9000")
	f.sleep(defaultSettle)
	f.run("step-1 step-9000")
	f.setAttr("step-9000", cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o700}) // a later change is no arrival
	f.sleep(durable.GracePeriod - defaultSettle/2)
	f.run("step-9000")
}

// TestFutureAccessTime checks that such a file stays for one period from the first scan, and that its reads then count.
func TestFutureAccessTime(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: purgeAge}, "idle=1", "read=1")
	for _, name := range []string{"idle", "read"} {
		f.setAttr(name, cluster.SetAttr{Mask: cluster.SetAtime, Atime: math.MaxInt64})
	}
	f.sleep(2 * purgeAge)
	f.runPurge("idle read")
	f.sleep(purgeAge - time.Minute)
	f.runPurge("idle read")
	f.read("read")
	f.sleep(2 * time.Minute)
	f.runPurge("read")
}

// TestReservedNamesArePurged checks that only the copy of a running restore is spared, and that a rule
// of an earlier release first waits.
func TestReservedNamesArePurged(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: purgeAge}, ".hawser-keep/f=1", ".hawser-restore-0=1", "plain=1")
	snapshot, err := rollbackVolume{f}.CreateSnapshot(t.Context(), "s")
	f.check(err)
	f.must(volume.BeginRestore{Snapshot: snapshot, Source: f.ino("plain"), Dir: f.dir, Name: "copy"})
	partial := f.View().Restores()[0].TempName()
	f.sleep(2 * purgeAge)
	f.runPurge(".hawser-keep/f .hawser-restore-0 " + partial)
	f.sleep(durable.GracePeriod)
	f.runPurge(partial)
	f.expectLogged("earlier releases skipped", 1)
}

// TestWholeUnitMatchesUnit checks that the job's walk yields the digest that commands and stored manifests expect.
func TestWholeUnitMatchesUnit(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, append(numbered("a/%d", 1030), "b/c/f=1")...)
	if got, want := f.View().WholeUnit(t.Context(), f.dir, nil), f.View().Unit(f.dir, nil); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// TestLargeEntry follows an entry that no command can walk. After an upgrade, the deletion that it causes must
// wait. A late write must save it, and it must be converted, moved to the trash, restored and deleted.
func TestLargeEntry(t *testing.T) {
	if !testtier.Full() {
		t.Skip("it runs in the full tier, because it creates over 32,768 files")
	}
	f := newFixture(t, Rule{Keep: 1, ByName: true, AnySize: true, Trash: time.Hour, Code: "2+1"}, "a/f=1", "b/f=1")
	dir := f.ino("b/d")
	for i := range volume.MaxUnitInodes {
		f.must(volume.Create{Dir: dir, Name: fmt.Sprint(i), Type: cluster.TypeRegular, Gen: 1})
	}
	f.sleep(2 * durable.GracePeriod)
	f.run("a b")
	if r := All(f.View())[0]; r.Postponed != 1 || r.Moved != 1 {
		t.Errorf("got the status %+v", r.Status)
	}
	if c := f.View().Conversions(); len(c) != 1 || c[0].Dir != f.ino("b") {
		t.Errorf("got the conversions %+v, want that of the large entry", c)
	}
	f.sleep(durable.GracePeriod)
	f.run("b")

	f.write("c/f=1")
	f.sleep(defaultSettle)
	f.once(volume.KindDetachUnit, func(fsm.Body) { f.write("b/d/7=late") })
	f.run("b c")
	f.sleep(defaultSettle)
	f.run("c")
	f.undo("b", 1, 0)
	f.run("b c")
	if n := f.View().EntryCount(f.ino("b/d")); n != volume.MaxUnitInodes {
		t.Fatalf("%d files have come back", n)
	}

	f.must(volume.Rename{FromDir: f.ino("b"), FromName: "d", ToDir: f.dir, ToName: "a2"})
	f.spec.Trash = 0
	f.consent()
	f.sleep(defaultSettle)
	f.run("b c")
}

// TestDetachmentOfLargeUnits makes each of a unit and its two successors large in turn. Only that one may lose its digest.
func TestDetachmentOfLargeUnits(t *testing.T) {
	f := newFixture(t, Rule{Keep: 2})
	for large := range cluster.Ino(4) {
		p := f.newPass()
		p.large[large] = true
		u := &unit{dir: f.directory("d"), ref: volume.UnitRef{Ino: 1, Digest: 7}}
		c := p.detachCommand(u, []volume.UnitRef{{Ino: 2, Digest: 7}, {Ino: 3, Digest: 7}})
		for _, ref := range append(c.Successors, c.UnitRef) {
			if c.Large != (large != 0) || (ref.Digest == 0) != (ref.Ino == large) {
				t.Errorf("inode %d is large: got %+v", large, c)
			}
		}
	}
}

// TestLongestWaitHolds checks that a later reason to wait does not shorten an earlier one.
func TestLongestWaitHolds(t *testing.T) {
	var u unit
	for _, seconds := range []int64{10, 30, 20} {
		u.waitUntil(time.Unix(seconds, 0))
	}
	u.waitUntil(time.Time{})
	if !u.NotBefore.Equal(time.Unix(30, 0)) {
		t.Errorf("the unit waits until %v", u.NotBefore)
	}
}

// TestArrivalsForgetOnlyDirectories checks that the times of migrations outlast the bound on remembered directories.
func TestArrivalsForgetOnlyDirectories(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/d/f=1")
	x := newArrivals(f.View())
	const ended = cluster.Time(math.MaxInt64)
	x.migrated[f.ino("a")] = ended
	for i := range maxArrivals + 1 {
		x.dirs[cluster.Ino(1000+i)] = 1
	}
	for _, dir := range []string{"a/d", "a", "a/d"} {
		if got := x.ofDir(f.ino(dir)); got != ended || len(x.dirs) > maxArrivals {
			t.Errorf("%s arrived at %d, and %d directories are remembered", dir, got, len(x.dirs))
		}
	}
}

// TestLargeUnitPostponesOnlyItsDeletions plans a directory whose newest unit is large. An earlier release skipped that
// unit, and so kept the next one, which must now wait. The oldest unit was due anyway.
func TestLargeUnitPostponesOnlyItsDeletions(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1, AnySize: true}, "a/f=1", "b/f=1", "c/f=1")
	p := f.newPass()
	units, err := p.scan(t.Context())
	f.check(err)
	units[0].tree.Inodes = volume.MaxUnitInodes + 1
	p.plan(units[0].dir, units)
	if b, a := units[1], units[2]; units[0].Delete || !b.Delete || !b.NotBefore.Equal(f.now.Add(durable.GracePeriod)) || !a.due() {
		t.Errorf("got %+v, %+v and %+v", units[0].Entry, b.Entry, a.Entry)
	}
}
