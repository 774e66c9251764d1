package lifecycle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func (f *fixture) net() safety.Net {
	return safety.Net{
		Volume:        f,
		ClusterPaused: func(context.Context) (bool, error) { return f.paused, nil },
		Level:         func() cluster.Level { return cluster.NewestLevel },
	}
}

// changeGuard changes the rule's guard as `hawser deletions` does. If the rule is not held, a confirmation covers any share.
func (f *fixture) changeGuard(change volume.GuardChange) {
	f.Helper()
	key := f.spec.key()
	if change == volume.GuardConfirm {
		f.check(safety.Confirm(f.Context(), f, safety.Stop{JobKey: key, DeletionGuard: f.View().DeletionGuard(key)}))
	} else {
		f.check(safety.Change(f.Context(), f, key, key.Name, change))
	}
	f.check(StartPass(f.Context(), f, key))
}

func numbered(format string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf(format, i))
	}
	return names
}

// runCounting runs the rule once, and compares the number of remaining entries.
func (f *fixture) runCounting(want uint64) {
	f.Helper()
	f.check(f.attempt())
	if got := f.View().EntryCount(f.dir); got != want {
		f.Fatalf("%d entries remain, want %d", got, want)
	}
}

func (f *fixture) expectRecord(want ...string) {
	f.Helper()
	var got []string
	for d := range safety.Log(f.View(), 0) {
		got = append(got, fmt.Sprintf("%s: %s, %d bytes", d.Path, d.Reason, d.Size.Bytes))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		f.Errorf("the record has %q, want %q", got, want)
	}
}

// undo restores a path from the latest bin, and compares the counts.
func (f *fixture) undo(below string, restored, blocked uint64) {
	f.Helper()
	u := safety.Undo{Volume: f, Bin: f.View().DeletionGuard(f.spec.key()).Bin}
	f.check(u.InPlace(f.Context(), below, f.dir))
	if u.Restored != restored || u.Blocked != blocked {
		f.Errorf("restored %d and left %d, want %d and %d", u.Restored, u.Blocked, restored, blocked)
	}
}

var bothKinds = []Rule{{PurgeAfter: time.Minute}, {DeleteAfter: time.Minute}}

// TestBrake makes most of a tree expire. Neither kind of rule may delete anything before a
// confirmation, and that must last for one pass. Half of a tree needs none.
func TestBrake(t *testing.T) {
	const n = safety.BrakeFloor + 1
	for _, rule := range bothKinds {
		f := newFixture(t, rule, numbered("a%d=1", n)...)
		f.write("new=1")
		f.runCounting(n + 1)
		if stops := safety.Stops(f.View()); len(stops) != 1 || stops[0].Held != (safety.Share{Doomed: n, Total: n + 1}) {
			t.Errorf("%+v: got the stops %+v", rule, stops)
		}
		f.changeGuard(volume.GuardConfirm)
		f.runCounting(1)

		f.write(numbered("b%d=1", n-1)...)
		f.sleep(time.Hour)
		f.runCounting(n)
		f.write(numbered("c%d=1", n)...)
		f.runCounting(n)
		if stops := safety.Stops(f.View()); stops != nil || f.View().InodeBelow(f.dir, "new") != 0 {
			t.Errorf("%+v: half of the tree was held: %+v", rule, stops)
		}
		f.spec.Brake = safety.BrakeOff
		f.check(Set(t.Context(), f, f.spec))
		f.sleep(time.Hour)
		f.runCounting(0)
	}
}

// TestConfirmationCoversWhatWasCounted lets many more entries expire after the brake has counted them. Neither kind of
// rule may delete anything before a second confirmation.
func TestConfirmationCoversWhatWasCounted(t *testing.T) {
	const n = safety.BrakeFloor + 1
	for _, rule := range bothKinds {
		f := newFixture(t, rule, numbered("a%d=1", n)...)
		f.runCounting(n)
		f.write(numbered("b%d=1", n)...)
		f.sleep(time.Hour)
		f.changeGuard(volume.GuardConfirm)
		f.runCounting(2 * n)
		f.changeGuard(volume.GuardConfirm)
		f.runCounting(0)
	}
}

// TestPause pauses a rule, and then the cluster. The rule must delete only when both have ended.
func TestPause(t *testing.T) {
	for _, rule := range bothKinds {
		f := newFixture(t, rule, "a=1")
		f.changeGuard(volume.GuardPause)
		f.check(Set(t.Context(), f, f.spec))
		f.run("a")
		f.paused = true
		f.changeGuard(volume.GuardResume)
		f.run("a")
		if r := All(f.View())[0]; !strings.Contains(r.Activity, "paused") {
			t.Errorf("%+v: got the status %+v", rule, r.Status)
		}
		f.paused = false
		f.run("")
	}
}

// TestPauseStopsRunningPass pauses the cluster during the first deletion. No other may follow.
func TestPauseStopsRunningPass(t *testing.T) {
	for i, left := range []uint64{2, volume.MaxPurgeFiles + 1} {
		f := newFixture(t, bothKinds[i], numbered("%d=1", volume.MaxPurgeFiles+2)...)
		f.once(volume.KindDeleteEntries, func(fsm.Body) { f.paused = true })
		f.runCounting(left)
	}
}

// TestRulesRecordAndFreeAtOnce checks that rules without a trash record their deletions once, even
// if they are interrupted, and put nothing into the trash.
func TestRulesRecordAndFreeAtOnce(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=12", "b/f=34")
	f.before = func(c fsm.Body) error {
		if c.Kind() == volume.KindReclaimUnit {
			return cluster.EIO
		}
		return nil
	}
	if f.attempt() == nil {
		t.Fatal("the deletion was not interrupted")
	}
	f.before = nil
	f.run("b")
	f.expectRecord("/run/a: not among the newest 1, 2 bytes")

	g := newPurgeFixture(t, "a/f=123")
	g.runPurge("")
	g.expectRecord("/run/a/f: unused for 30d, 3 bytes")
	if f.View().Removals() != nil || g.View().Removals() != nil {
		t.Error("a rule without a trash has kept its deletions")
	}
}

// TestUndoOfPurge restores purged files: one by its path, and then the others. Their directory must
// come back with its permissions, they must not enter one with other permissions or replace a
// file, and the rule must keep them for another period.
func TestUndoOfPurge(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: time.Minute, Trash: time.Hour}, "gone/deep/f=1", "one/f=1", "one/g=1", "other/f=1", "taken=1")
	private := cluster.SetAttr{Mask: cluster.SetUID | cluster.SetMode, UID: 7, Mode: 0o710}
	f.must(volume.SetAttr{Ino: f.ino("gone"), Attr: private})
	f.must(volume.SetAttr{Ino: f.ino("other"), Attr: private})
	f.runPurge("")
	if r := All(f.View())[0]; r.Deleted != 5 || len(f.View().Removals()) != 1 {
		t.Errorf("got the status %+v and the removals %+v", r.Status, f.View().Removals())
	}
	f.remove(f.ino("gone"), "deep")
	f.remove(f.dir, "gone")
	f.remove(f.dir, "other")
	f.ino("other")
	f.write("taken=2")

	f.undo("one/g", 1, 0)
	f.runPurge("one/g taken")
	f.undo("", 2, 2)
	f.runPurge("gone/deep/f one/f one/g taken")
	if a, _ := f.View().Inode(f.ino("gone")); a.UID != 7 || a.Mode != 0o710 || volume.IsStandIn(&a) {
		t.Errorf("the directory came back as %+v", a)
	}
	f.write("one/f=2")

	u := safety.Undo{Volume: f, Bin: f.View().Removals()[0].Ino}
	f.check(u.As(t.Context(), "", f.dir, "rest"))
	f.runPurge("gone/deep/f one/f one/g rest/other/f rest/taken taken")
	if list := f.View().Removals(); list != nil {
		t.Errorf("the empty bin stays: %+v", list)
	}
}

// TestUndoOfEntry restores entries of a rule from the trash. One must come back whole and stay, and
// one whose name is taken must not be merged into the new entry.
func TestUndoOfEntry(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1, Trash: 24 * time.Hour}, "a/d/f=1", "b/f=1", "c/d/f=1")
	a := f.ino("a")
	f.run("c")
	bin := f.View().Removals()[0].Ino
	if size, _ := f.View().RemovalSize(bin); size != (volume.Usage{Bytes: 2, Inodes: 5}) || safety.Holds(f.View(), bin, "a/d") {
		t.Errorf("the bin has the size %+v, or offers a part of an entry", size)
	}
	f.write("b/g=1")
	f.undo("", 1, 1)
	f.sleep(time.Hour)
	f.run("a b")
	if f.ino("a") != a || f.View().EntryCount(f.ino("b")) != 1 {
		t.Error("the entry is another inode, or was merged")
	}
}

// TestEntryWrittenOnItsWayToTheTrash checks that an entry is kept if a client writes to it after its deletion is confirmed.
func TestEntryWrittenOnItsWayToTheTrash(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1, Trash: time.Hour}, "a/f=1", "b/f=1")
	a := f.ino("a")
	f.once(volume.KindDeleteEntries, func(fsm.Body) { f.write(volume.DetachedName(a) + "/f=2") })
	f.run(fmt.Sprintf(".hawser-kept-%d b", a))
	f.expectRecord()
}

// TestFullTrash fills all but one of the places that jobs may take in the trash. A rule must take that
// one, and then fail without deleting until a place is free. The others must remain for RemoveTree.
func TestFullTrash(t *testing.T) {
	if testtier.Gate() {
		t.Skip("filling the trash takes too long for the gate")
	}
	const places = 9000
	f := newFixture(t, Rule{PurgeAfter: time.Minute, Trash: time.Hour}, "a=1")
	removeTree := func(name string) cluster.Ino {
		f.must(volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeDirectory, Gen: 1})
		ino := f.View().InodeBelow(cluster.RootIno, name)
		f.must(volume.RemoveTree{Dir: cluster.RootIno, Name: name, Ino: ino, Path: "/" + name, Due: math.MaxInt64})
		return ino
	}
	var last cluster.Ino
	for _, name := range numbered("%d", places-1) {
		last = removeTree(name)
	}
	f.runCounting(0)

	f.write("a=2") // the bin has this path already
	f.sleep(time.Hour)
	err := f.attempt()
	if !errors.Is(err, cluster.ENOSPC) || !strings.Contains(err.Error(), "hawser rm free") || f.View().EntryCount(f.dir) != 1 {
		t.Fatalf("got %v, and %d files remain", err, f.View().EntryCount(f.dir))
	}
	for _, ino := range []cluster.Ino{removeTree("more"), last} {
		f.must(volume.FreeRemoval{Ino: ino, Max: 16, Early: true})
	}
	f.runCounting(0)
}

// TestPauseKeepsBins lets a rule's bin and a removed tree expire. While the cluster's deletions are
// paused, the bin must stay, unless an administrator has begun to free it.
func TestPauseKeepsBins(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: time.Minute, Trash: time.Hour}, "tree/a=1", "b=1", "c=1")
	f.runPurge("")
	bin, tree := f.View().Removals()[0], f.ino("tree")
	f.must(volume.RemoveTree{Dir: f.dir, Name: "tree", Ino: tree, Path: "/run/tree", Due: bin.Due})
	expect := func(now cluster.Time, paused bool, want ...cluster.Ino) {
		t.Helper()
		var got []cluster.Ino
		for _, r := range safety.Expired(f.View(), now, paused) {
			got = append(got, r.Ino)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("paused: %t; the removals %v have expired, want %v", paused, got, want)
		}
	}
	expect(bin.Due-1, false)
	expect(bin.Due, false, tree, bin.Ino)
	expect(bin.Due, true, tree)
	f.must(volume.FreeRemoval{Ino: bin.Ino, Max: 1, Early: true})
	expect(bin.Due, true, tree, bin.Ino)
}

// TestUndoneEntryNeedsNoRecord restores a directory and a file from the trash, and changes them before
// the next pass, so that no recorded deletion matches them. They must stay.
func TestUndoneEntryNeedsNoRecord(t *testing.T) {
	f := newFixture(t, Rule{DeleteAfter: time.Minute, Trash: 24 * time.Hour}, "a/f=1", "b=1")
	f.run("")
	u := NewUndo(f, &f.View().Removals()[0])
	f.check(u.InPlace(t.Context(), "", f.dir))
	f.write("a/f=22")
	f.write("b=22")
	f.write("new=1")
	f.sleep(time.Hour)
	f.run("a b")
}

// TestManyDeletedEntriesComeBack brings back more deleted entries than a cursor has fingerprints
// and restored roots. All must stay, also while their directory is away.
func TestManyDeletedEntriesComeBack(t *testing.T) {
	const n = maxRemembered + 2*maxRanges
	f := newFixture(t, Rule{DeleteAfter: time.Minute, Trash: time.Hour, Brake: safety.BrakeOff}, numbered("%d=1", n)...)
	f.runCounting(0)
	f.undo("", n, 0)
	f.write("new=1")
	f.sleep(time.Hour)
	f.runCounting(n)

	for _, name := range numbered("%d=22", n) { // the fingerprints no longer match
		f.write(name)
	}
	f.rename(cluster.RootIno, "run", "away")
	f.runCounting(n)
	f.rename(cluster.RootIno, "away", "run")
	f.write("new=333")
	f.sleep(time.Hour)
	f.runCounting(n)
	if r := All(f.View())[0]; len(r.RestoredRanges) != maxRanges {
		t.Errorf("the cursor has %d ranges", len(r.RestoredRanges))
	}
}

// TestBurstOfRestores restores more entries between two passes than the volume has records of restores. All must stay.
func TestBurstOfRestores(t *testing.T) {
	const n = volume.MaxRestores + 2
	f := newFixture(t, Rule{DeleteAfter: time.Minute}, "a/f=1")
	f.must(volume.CreateSnapshot{Name: "s"})
	for _, name := range numbered("%d", n) {
		f.check(KeepRestores(t.Context(), f))
		f.must(volume.BeginRestore{Snapshot: 1, Source: f.ino("a"), Dir: f.dir, Name: name})
		f.must(volume.StepRestore{ID: f.Index()})
	}
	f.sleep(time.Hour)
	f.runCounting(n)
}

// TestRangesSpareOtherUnits joins ranges, of which the closest two have another unit between them.
func TestRangesSpareOtherUnits(t *testing.T) {
	ranges := []inoRange{{1, 1}, {3, 3}}
	for i := range cluster.Ino(maxRanges) {
		ranges = append(ranges, inoRange{10 + 10*i, 10 + 10*i})
	}
	c := cursor{RestoredRanges: joinRanges(slices.Clone(ranges), []cluster.Ino{2})}
	forgotten := slices.ContainsFunc(ranges, func(r inoRange) bool { return !c.remembersRestored(r[0]) })
	if forgotten || c.remembersRestored(2) || len(c.RestoredRanges) != maxRanges {
		t.Errorf("got %v", c.RestoredRanges)
	}
}

// TestThreatToMoved moves a tree into, above, within and beside the directories of rules. A
// lifecycle rule judges an entry by its name and its neighbors, so another place in its reach is a threat too.
func TestThreatToMoved(t *testing.T) {
	f := newPurgeFixture(t)
	for _, s := range []Spec{
		{Dir: "/run/long", Match: "*", PurgeAfter: 2 * purgeAge},
		{Dir: "/site/scratch/*", Glob: true, Match: "*", PurgeAfter: purgeAge},
		{Dir: "/ckpt", Match: "step-*", Keep: 1},
		{Dir: "/jobs/*", Glob: true, Match: "step-*", Keep: 1},
		{Dir: "/cold", Match: "*", Code: "2+1"},
	} {
		f.check(Set(t.Context(), f, s))
	}
	for move, want := range map[[2]string]bool{
		{"/home/a", "/run/x/a"}: true, {"/run/a", "/run/b"}: false, {"/run/a", "/running/a"}: false, {"/run/long/a", "/run/a"}: true,
		{"/home/a", "/run"}: true, {"/home/a", "/site/scratch/a"}: true, {"/home/a", "/site"}: true, {"/home/a", "/site/home"}: false,
		{"/site/scratch/a", "/site/scratch/b"}: false, {"/home/a", "/cold/a"}: false,
		{"/home/a", "/ckpt"}: true, {"/home/a", "/ckpt/step-1"}: true, {"/home/a", "/ckpt/best"}: false,
		{"/ckpt/step-1", "/ckpt/step-2"}: true, {"/ckpt/step-1/a", "/ckpt/step-2/a"}: true, {"/ckpt/step-1/a", "/ckpt/step-1/b"}: false,
		{"/jobs/a/step-1", "/jobs/b/step-1"}: true, {"/jobs/a", "/jobs/b"}: true, {"/jobs/a", "/jobs/a"}: false,
	} {
		if _, got := ThreatToMoved(f.View(), move[0], move[1]); got != want {
			t.Errorf("%q: got %t", move, got)
		}
	}
}

func TestGoldenNet(t *testing.T) {
	want, err := os.ReadFile("../../../../../testdata/golden/v7/lifecycle-net.jsonl")
	first, second, _ := strings.Cut(string(want), "\n")
	var r Record
	err = errors.Join(err, json.Unmarshal([]byte(first), &r.Spec), json.Unmarshal([]byte(second), &r.cursor))
	if got := fmt.Sprintf("%s\n%s\n", encode(r.Spec), encode(r.cursor)); err != nil || got != string(want) {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

// TestShareOfPass checks that the brake uses the rule's percentage, and counts only the units that are due among all units.
// A pass without such a unit does not wait, even during a pause.
func TestShareOfPass(t *testing.T) {
	const due, total = safety.BrakeFloor + 1, 1000
	f := newFixture(t, Rule{Keep: 90, Brake: 10})
	units := slices.Repeat([]*unit{{}, {Delete: true, NotBefore: f.now}}, total/2)
	p := f.newPass()
	f.paused = true
	f.check(p.admitUnits(t.Context(), units))
	if p.waiting != nil {
		t.Errorf("without deletions: %v", p.waiting)
	}
	f.paused = false
	for i := range due {
		units[i] = &unit{Delete: true}
	}
	f.check(p.admitUnits(t.Context(), units))
	held := f.View().DeletionGuard(f.spec.key()).Held
	if !errors.Is(p.waiting, safety.ErrHeld) || held != (safety.Share{Doomed: due, Total: total}) {
		t.Errorf("got %v and the share %+v", p.waiting, held)
	}
}

// TestConfirmationOutlastsUnfinishedPass checks that a confirmation ends with a pass only if that has made all its deletions.
func TestConfirmationOutlastsUnfinishedPass(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	for name, interrupt := range map[string]func(*pass, context.CancelFunc){
		"paused":    func(p *pass, _ context.CancelFunc) { p.waiting = safety.ErrPaused },
		"failed":    func(p *pass, _ context.CancelFunc) { p.fatal = cluster.EIO },
		"deleting":  func(p *pass, _ context.CancelFunc) { p.Deleting = &deletion{} },
		"cancelled": func(_ *pass, cancel context.CancelFunc) { cancel() },
		"finished":  func(*pass, context.CancelFunc) {},
	} {
		f.changeGuard(volume.GuardConfirm)
		ctx, cancel := context.WithCancel(t.Context())
		p := f.newPass()
		interrupt(p, cancel)
		f.check(p.endDeletions(ctx))
		cancel()
		if g := f.View().DeletionGuard(f.spec.key()); g.Confirmed != (name != "finished") {
			t.Errorf("%s: got the guard %+v", name, g)
		}
	}
}

// TestStartPass checks that it makes the next pass due at once. It must report that the rule was removed
// meanwhile, which must not come back.
func TestStartPass(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	f.run("")
	f.check(StartPass(t.Context(), f, f.spec.key()))
	if j, _ := f.View().Job(f.spec.key()); j.Due != 0 {
		t.Errorf("the job is due at %v", j.Due)
	}
	f.once(volume.KindPutJob, func(fsm.Body) { f.removeRule() })
	if err := StartPass(t.Context(), f, f.spec.key()); !errors.Is(err, cluster.ENOENT) || len(f.View().Jobs(JobType)) != 0 {
		t.Errorf("a removed rule: got %v and the jobs %+v", err, f.View().Jobs(JobType))
	}
}

// TestBinsFollowTheClock deletes entries in three passes. Those within an eighth of the time in the trash must share
// a bin, and a later one must open another, also while the confirmed time stands still.
func TestBinsFollowTheClock(t *testing.T) {
	f := newFixture(t, Rule{Keep: 4, Trash: binsPerTrash * time.Hour}, "a=1", "b=1", "c=1", "d=1")
	for _, x := range []struct {
		pause time.Duration
		left  string
		bins  int
	}{{0, "b c d", 1}, {time.Minute, "c d", 1}, {time.Hour, "d", 2}} {
		f.sleep(x.pause)
		f.held += x.pause
		f.spec.Keep--
		f.check(Set(t.Context(), f, f.spec))
		f.run(x.left)
		if bins := f.View().Removals(); len(bins) != x.bins {
			t.Errorf("%+v: got the bins %+v", x, bins)
		}
	}
}

// TestDefaultTrash runs rules that have not chosen a trash, or have turned it off. Only the former may keep one.
func TestDefaultTrash(t *testing.T) {
	for _, rule := range bothKinds {
		for _, x := range []struct {
			setting string
			want    time.Duration
		}{
			{"default", 24 * time.Hour},
			{"1h", time.Hour},
			{"none", 0},
			{"0", 0},
		} {
			if err := rule.trashSetting().Set(x.setting); err != nil {
				t.Fatal(err)
			}
			f := newFixture(t, rule, "a=1")
			w := f.worker()
			w.DefaultTrash = 24 * time.Hour
			f.check(f.attemptWith(w))
			f.expect("")
			var got time.Duration
			for _, r := range f.View().Removals() {
				got = time.Duration(r.Due - r.Removed)
			}
			if got != x.want {
				t.Errorf("%s with %+v: the deletion can be undone for %v", rule.Describe(), x, got)
			}
		}
	}
}

// TestDefaultTrashWithoutRoom refuses every deletion into the trash, as a full node.data does. A rule must still delete.
func TestDefaultTrashWithoutRoom(t *testing.T) {
	for _, rule := range bothKinds {
		f := newFixture(t, rule, "a=1")
		f.before = func(c fsm.Body) error {
			if deletion, ok := c.(volume.DeleteEntries); ok && deletion.Trash > 0 {
				return cluster.ENOSPC
			}
			return nil
		}
		w := f.worker()
		w.DefaultTrash = time.Hour
		f.check(f.attemptWith(w))
		f.expect("")
		if r := All(f.View())[0]; r.Deleted != 1 {
			t.Errorf("%s has the status %+v", rule.Describe(), r.Status)
		}
	}
}

// TestRuleChecksItsTrash checks that a rule is refused if its time in the trash is out of range.
func TestRuleChecksItsTrash(t *testing.T) {
	for trash, valid := range map[time.Duration]bool{time.Millisecond: false, safety.MaxTrash: true, safety.MaxTrash + 1: false} {
		rule := Rule{Match: "*", Keep: 1, Trash: trash}
		if err := rule.Check("/run"); (err == nil) != valid {
			t.Errorf("%v in the trash: got %v", trash, err)
		}
	}
}
