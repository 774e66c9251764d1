package lifecycle

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// onScan makes a worker call fn before it scans a directory, with the number of such scans so far.
func onScan(w *Worker, fn func(earlier int) error) {
	scans, source := 0, w.Source
	w.Source = func() (volume.View, func(), error) {
		scans++
		if err := fn(scans - 1); err != nil {
			return volume.View{}, nil, err
		}
		return source()
	}
}

// onCommandWait makes a worker call fn while a command waits for the rate limit.
func onCommandWait(w *Worker, fn func() error) {
	w.Wait = func(_ context.Context, inodes int) error {
		if inodes != commandCost {
			return nil
		}
		return fn()
	}
}

// TestPurgeSchedulesNextPass checks when the next pass is due. It must come sooner if something has held back deletions
// that may end by then, and not much later after a long scan. The confirmed time is ten minutes behind.
func TestPurgeSchedulesNextPass(t *testing.T) {
	const behind = 10 * time.Minute
	for name, c := range map[string]struct {
		prepare func(*fixture, *Worker)
		want    time.Duration
	}{
		"nothing waits": {func(*fixture, *Worker) {}, maxPurgeInterval},
		"no directory":  {func(f *fixture, _ *Worker) { f.rename(cluster.RootIno, "run", "away") }, maxPurgeInterval},
		"a failover":    {func(f *fixture, _ *Worker) { f.must(&fsm.FenceWriter{Writer: 1}) }, defaultSettle},
		"a pause":       {func(f *fixture, _ *Worker) { f.paused = true }, pausePoll},
		"a grace period": {func(f *fixture, _ *Worker) {
			f.change(Rule{PurgeAfter: purgeAge / 2})
			f.sleep(durable.GracePeriod - 20*time.Minute)
		}, 20*time.Minute + behind},
		"a long scan": {func(f *fixture, w *Worker) {
			onCommandWait(w, func() error {
				f.sleep(time.Hour)
				return nil
			})
		}, maxScanPause},
	} {
		f := newPurgeFixture(t, "a=1")
		f.held = behind
		w := f.worker()
		c.prepare(f, &w)
		f.check(f.attemptWith(w))
		j, _ := f.View().Job(f.spec.key())
		if got := timeOf(j.Due).Sub(f.now).Round(time.Minute); got != c.want {
			t.Errorf("%s: the next pass is due in %v, want %v", name, got, c.want)
		}
	}
}

// TestPurgeReportsEachPass runs a rule during a grace period, and twice after it. One file is in use, and another is read
// while its command waits. The status must describe the latest pass alone, and only a pass that deletes may log that.
func TestPurgeReportsEachPass(t *testing.T) {
	for _, trash := range []time.Duration{0, time.Hour} {
		f := newFixture(t, Rule{PurgeAfter: 2 * purgeAge}, "a=12", "b=345", "in-use=1", "read=1")
		f.sleep(purgeAge)
		f.change(Rule{PurgeAfter: purgeAge, Trash: trash})
		until := f.now.Add(durable.GracePeriod)
		f.dirty = map[cluster.Ino]bool{f.ino("in-use"): true}
		w := f.worker()
		onCommandWait(&w, func() error {
			f.read("read")
			f.sleep(time.Minute)
			return nil
		})
		for _, want := range []Status{
			{Entries: 4, Postponed: 4, GraceUntil: until},
			{Entries: 4, Skipped: 2, Deleted: 2, DeletedBytes: 5},
			{Entries: 1, Skipped: 1, Deleted: 2, DeletedBytes: 5},
		} {
			want.Scanned = f.now
			f.check(f.attemptWith(w))
			got := All(f.View())[0].Status
			for _, s := range []*Status{&got, &want} {
				s.Scanned, s.GraceUntil = s.Scanned.UTC().Round(time.Second), s.GraceUntil.UTC().Round(time.Second)
			}
			if got != want {
				t.Errorf("with %v in the trash: got %+v, want %+v", trash, got, want)
			}
			f.sleep(durable.GracePeriod)
		}
		f.expect("in-use read")
		f.expectLogged("purged unused files", 1)
		f.expectLogged("files=2 bytes=5", 1)
	}
}

// TestPurgeCountsBeforeItDeletes lets most files of a rule expire, but too few in any one directory. The pass must be held
// before it has deleted any. It must fail if it cannot count them all.
func TestPurgeCountsBeforeItDeletes(t *testing.T) {
	const each = safety.BrakeFloor/2 + 1
	f := newPurgeFixture(t, slices.Concat(numbered("a/%d", each), numbered("b/%d", each))...)
	f.write("c/new")
	f.useGlob("/run/*")
	w := f.worker()
	onScan(&w, func(earlier int) error {
		if earlier == 1 {
			return cluster.EIO
		}
		return nil
	})
	if err := f.attemptWith(w); !errors.Is(err, cluster.EIO) {
		t.Errorf("with an incomplete count: got %v", err)
	}
	f.check(f.attempt())
	held := f.View().DeletionGuard(f.spec.key()).Held
	if held != (safety.Share{Doomed: 2 * each, Total: 2*each + 1}) || All(f.View())[0].Deleted != 0 {
		t.Errorf("got the share %+v and the status %+v", held, All(f.View())[0].Status)
	}
}

// TestBrakeHoldsFilesThatExpireLate lets many files become due between the count and the deletions. They must wait for a
// confirmation, even though that arrives during a pass, and the confirmation must end with that pass.
func TestBrakeHoldsFilesThatExpireLate(t *testing.T) {
	const late = safety.BrakeFloor
	for confirmed, left := range map[bool]uint64{false: late + 1, true: 0} {
		f := newPurgeFixture(t, "old")
		f.write(numbered("%d", late)...)
		w := f.worker()
		onScan(&w, func(earlier int) error {
			if earlier == 0 {
				return nil
			}
			f.sleep(2 * purgeAge)
			if confirmed {
				f.must(volume.ChangeGuard{JobKey: f.spec.key(), Change: volume.GuardConfirm})
			}
			return nil
		})
		f.check(f.attemptWith(w))
		g := f.View().DeletionGuard(f.spec.key())
		if got := f.View().EntryCount(f.dir); got != left || g.Confirmed || g.IsHeld() == confirmed {
			t.Errorf("confirmed: %t; %d files remain, and the guard is %+v", confirmed, got, g)
		}
	}
}

// TestPurgeScansOnlyWhenNeeded counts the scans of a pass. It may count and delete in two, but needs only one if nothing is
// due or the brake is off, and none during a pause.
func TestPurgeScansOnlyWhenNeeded(t *testing.T) {
	for _, c := range []struct {
		rule   Rule
		paused bool
		want   int
	}{
		{Rule{PurgeAfter: time.Minute}, false, 2},
		{Rule{PurgeAfter: purgeAge}, false, 1},
		{Rule{PurgeAfter: time.Minute, Brake: safety.BrakeOff}, false, 1},
		{Rule{PurgeAfter: time.Minute}, true, 0},
	} {
		f := newFixture(t, c.rule, "a=1")
		f.paused = c.paused
		w, scans := f.worker(), 0
		onScan(&w, func(int) error {
			scans++
			return nil
		})
		f.check(f.attemptWith(w))
		if scans != c.want {
			t.Errorf("%+v: got %d scans", c, scans)
		}
	}
}

// TestUnsealedFilesAreNotDoomed unseals many old files during a grace period. Their age must begin again at once, and they
// must count neither for the brake nor as postponed.
func TestUnsealedFilesAreNotDoomed(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: 2 * purgeAge}, numbered("set/%d", safety.BrakeFloor+1)...)
	f.unseal(f.seal("set"))
	f.sleep(purgeAge)
	f.change(Rule{PurgeAfter: purgeAge})
	changed := f.now
	f.check(f.attempt())
	a, _ := f.View().Inode(f.ino("set/0"))
	if r := All(f.View())[0]; r.Postponed != 0 || r.Deleted != 0 || timeOf(a.Atime).Before(changed) {
		t.Errorf("got the status %+v and the file %+v", r.Status, a)
	}
}

// TestPurgeShowsProgress scans directories slowly, while the confirmed time is behind. The scan must save its
// progress once in each purgeSaveEvery, and a failure must end it even when a save is due.
func TestPurgeShowsProgress(t *testing.T) {
	f := newPurgeFixture(t, "a/f", "b/f", "c/f", "d/f")
	f.useGlob("/run/*")
	f.held = time.Minute
	pauses := []time.Duration{time.Second, purgeSaveEvery - time.Second, time.Second, purgeSaveEvery}
	var saves []uint64
	first := f.Index()
	err := f.newPass().scanDue(t.Context(), func([]IdleFile) error {
		f.sleep(pauses[len(saves)])
		saves = append(saves, f.Index()-first)
		if len(saves) == len(pauses) {
			return cluster.EIO
		}
		return nil
	})
	if want := []uint64{0, 0, 1, 1}; !slices.Equal(saves, want) || !errors.Is(err, cluster.EIO) {
		t.Errorf("got %v, with %v saves before each directory; want EIO and %v", err, saves, want)
	}
}

// TestFailedPurgeSkipsNothing lets each step before a deletion fail. The pass must report that, and count no file as skipped.
func TestFailedPurgeSkipsNothing(t *testing.T) {
	for name, spoil := range map[string]func(*fixture, *Worker){
		"the rate limit": func(_ *fixture, w *Worker) { onCommandWait(w, func() error { return cluster.EIO }) },
		"the command":    func(f *fixture, _ *Worker) { f.failOnce(volume.KindDeleteEntries) },
	} {
		f := newPurgeFixture(t, "a=1", "b=1")
		w := f.worker()
		spoil(f, &w)
		err := f.attemptWith(w)
		if r := All(f.View())[0]; !errors.Is(err, cluster.EIO) || r.Skipped != 0 {
			t.Errorf("%s: got %v and the status %+v", name, err, r.Status)
		}
		f.expect("a b")
	}
}

// TestPurgeAsksAboutEachCommand purges files with long paths after a failover, whose delay ends before the second command.
// The nodes must be asked about the files that fit into each command. The pass must propose no empty command, and
// remember that the failover has held back files.
func TestPurgeAsksAboutEachCommand(t *testing.T) {
	f := newPurgeFixture(t, "f=1")
	f.must(&fsm.FenceWriter{Writer: 1})
	long := strings.Repeat("x", volume.MaxPurgeBytes/2)
	files := []IdleFile{
		{Path: long, Ino: 101},
		{Path: long, Ino: 102},
		{Path: "/run/f", Ino: f.ino("f")},
	}
	p, first := f.newPass(), f.Index()
	var asked [][]cluster.Ino
	p.InUse = func(_ context.Context, inos []cluster.Ino) (map[cluster.Ino]bool, error) {
		f.sleep(time.Duration(len(asked)) * defaultSettle)
		asked = append(asked, inos)
		return nil, nil
	}
	f.check(p.purgeAll(t.Context(), files))
	want := [][]cluster.Ino{{101, 102}, {files[2].Ino}}
	if !slices.EqualFunc(asked, want, slices.Equal) || f.Index() != first+1 || !p.backlog {
		t.Errorf("asked about %v, want %v; %d commands; backlog: %t", asked, want, f.Index()-first, p.backlog)
	}
	f.expect("")
}

// TestWhenTotalsAreKept gives a pass that has deleted two files a record that someone else may have written. The pass must
// write only to a record that has superseded its own and has a lower count, and report what keeps it from that.
func TestWhenTotalsAreKept(t *testing.T) {
	for name, c := range map[string]struct {
		cursor string // if not empty, that of a newer record
		fails  bool
	}{
		"its own record":   {},
		"the same count":   {cursor: `{"deleted":2}`},
		"a corrupt record": {cursor: "{", fails: true},
		"a failed write":   {cursor: `{"deleted":1}`, fails: true},
	} {
		f := newPurgeFixture(t)
		f.run("")
		p := f.newPass()
		p.Deleted = 2
		if c.cursor != "" {
			j := p.run.Job()
			j.Cursor = []byte(c.cursor)
			f.must(volume.PutJob{Job: j})
		}
		if name == "a failed write" {
			f.failOnce(volume.KindPutJob)
		}
		first := f.Index()
		if err := p.keepTotals(t.Context()); (err != nil) != c.fails || f.Index() != first {
			t.Errorf("%s: got %v after %d commands", name, err, f.Index()-first)
		}
	}
}

// TestPurgeResumes interrupts every attempt after one directory. The pass must still end, with an exact count for
// the brake, and show how far it has come.
func TestPurgeResumes(t *testing.T) {
	const dirs, each = 4, 30
	f := newPurgeFixture(t, slices.Concat(numbered("a/x/%d", each), numbered("b/%d", each), numbered("c/x/y/%d", each), numbered("d/%d", each))...)
	f.useGlob("/run/*")
	finish := func() (activities []string) {
		for range 4 * dirs {
			w := f.worker()
			onScan(&w, func(earlier int) error {
				f.sleep(purgeSaveEvery)
				if earlier == 2 { // the first scan only finds that its directory is finished
					return cluster.EIO
				}
				return nil
			})
			if f.attemptWith(w) == nil {
				return activities
			}
			activities = append(activities, All(f.View())[0].Activity)
		}
		t.Fatalf("the pass does not end: %q", activities)
		return nil
	}
	finish()
	if held := f.View().DeletionGuard(f.spec.key()).Held; held != (safety.Share{Doomed: dirs * each, Total: dirs * each}) {
		t.Fatalf("the brake holds %+v", held)
	}
	f.must(volume.ChangeGuard{JobKey: f.spec.key(), Change: volume.GuardConfirm, Share: safety.Share{Doomed: dirs * each}})
	if got := finish(); !slices.Contains(got, "purging: at file 60 of 120") {
		t.Errorf("got the activities %q", got)
	}
	if r := All(f.View())[0]; r.Deleted != dirs*each || r.Entries != dirs*each || r.Resume != nil {
		t.Errorf("got the cursor %+v", r.cursor)
	}
}

// TestScanResumesAnywhere resumes a scan after each entry of a tree. It must find exactly the files that follow.
func TestScanResumesAnywhere(t *testing.T) {
	f := newPurgeFixture(t, "f", "g", "a/f", "a/g", "a/b/f", "a/b/g", "a/c/f", "d/f")
	var nodes []*treewalk.Node
	f.check(treewalk.Walk(t.Context(), f.View().ReadDir, treewalk.Dir(f.dir), treewalk.Rules{}, func(n *treewalk.Node) error {
		nodes = append(nodes, n)
		return nil
	}))
	for i, n := range nodes {
		p := f.newPass()
		p.progress.After = positionAfter(n)
		var got []IdleFile
		f.check(p.scanDue(t.Context(), func(files []IdleFile) error {
			got = append(got, files...)
			return nil
		}))
		want := slices.DeleteFunc(slices.Clone(nodes[i+1:]), (*treewalk.Node).IsDir)
		if !slices.EqualFunc(got, want, func(file IdleFile, n *treewalk.Node) bool { return file.Ino == n.Ino }) {
			t.Errorf("after %q: got %+v, want %d files", n.Path(), got, len(want))
		}
	}
}

// TestWherePurgeResumes resumes a pass at the second of two directories. It must go back to the first only if the
// interrupted scan was a count, which has deleted nothing there.
func TestWherePurgeResumes(t *testing.T) {
	for name, x := range map[string]struct {
		brake    int64
		progress purgeProgress
		activity string
		goesBack bool
	}{
		"a count that is needed no more": {safety.BrakeOff, purgeProgress{Found: true}, "scanning: 1 files so far", true},
		"deletions without a count":      {safety.BrakeOff, purgeProgress{}, "scanning: 1 files so far", false},
		"a count without doomed files":   {0, purgeProgress{Counted: purgeCount{Total: 2}}, "purging: at file 1 of 2", false},
	} {
		f := newFixture(t, Rule{PurgeAfter: time.Minute, Brake: x.brake}, "a/f", "b/f")
		f.useGlob("/run/*")
		p := f.newPass()
		p.progress = x.progress
		p.progress.Dir, p.progress.Files = []byte("b/"), 1
		if got := p.progress.describe(); got != x.activity {
			t.Errorf("%s: got the activity %q, want %q", name, got, x.activity)
		}
		f.check(p.countAndPurge(t.Context()))
		isGone := func(file string) bool { return f.View().InodeBelow(f.dir, file) == 0 }
		if isGone("a/f") != x.goesBack || !isGone("b/f") {
			t.Errorf("%s: a/f is gone: %t; b/f is gone: %t", name, isGone("a/f"), isGone("b/f"))
		}
	}
}

// TestResumedScanKeepsCounts resumes a scan that finds nothing more. It must save the earlier counts again, keep the end
// of a grace period only if that has postponed a file, and finally count all that it cannot handle as skipped entries.
func TestResumedScanKeepsCounts(t *testing.T) {
	const entries, skipped, files, directories = 5, 3, 10, 20
	for _, postponed := range []int{0, 2} {
		f := newPurgeFixture(t)
		f.write("new")
		p := f.newPass()
		p.progress = purgeProgress{Entries: entries, Skipped: skipped, Postponed: postponed, Unhandled: Unhandled{Count: files}}
		p.GraceUntil = f.now
		f.check(p.scanDue(t.Context(), func([]IdleFile) error {
			p.crowded.Count = directories // the start of the scan has reset it
			f.sleep(purgeSaveEvery)
			return nil
		}))
		if r := All(f.View())[0].Resume; r == nil || r.Entries != entries || r.Skipped != skipped || r.Postponed != postponed {
			t.Errorf("with %d postponed: saved %+v", postponed, r)
		}
		const unhandled = files + directories
		if p.Entries != entries+unhandled || p.Skipped != skipped+unhandled || p.GraceUntil.IsZero() != (postponed == 0) {
			t.Errorf("with %d postponed: got the status %+v", postponed, p.Status)
		}
	}
}

// TestEarlierBinProvesNoPurge moves a name of a file to the trash, creates that name again, and turns the trash off.
// The name in the bin must not make the file count as purged when a later command skips it.
func TestEarlierBinProvesNoPurge(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: time.Minute, Trash: time.Hour}, "f=1")
	file := f.ino("f")
	f.must(volume.Link{Ino: file, Dir: cluster.RootIno, Name: "other"})
	f.sleep(time.Hour)
	f.runPurge("")
	f.must(volume.Link{Ino: file, Dir: f.dir, Name: "f"})
	f.spec.Trash = 0
	f.check(Set(t.Context(), f, f.spec))
	f.sleep(time.Hour)
	f.once(volume.KindDeleteEntries, func(fsm.Body) { f.read("f") })
	f.runPurge("f")
	if r := All(f.View())[0]; r.Deleted != 1 || r.Skipped != 1 {
		t.Errorf("got the status %+v", r.Status)
	}
}
