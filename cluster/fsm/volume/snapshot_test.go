package volume

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/period"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func newSnapshotEnv(t *testing.T) (*dataEnv, ReplicaSet) {
	e := newData(t)
	t.Cleanup(e.close)
	e.packs = map[cluster.BlobID][]byte{}
	e.open("a", "n1")
	return e, e.set(1, 2)
}

func (e *dataEnv) resultID(body []byte, err error) uint64 {
	e.t.Helper()
	id, errDecode := DecodeID(body)
	if err != nil || errDecode != nil {
		e.t.Fatalf("no ID: %v, %v", err, errDecode)
	}
	return id
}

func (e *dataEnv) snapshot(name string) SnapshotID {
	return SnapshotID(e.resultID(e.apply("", CreateSnapshot{Name: name})))
}

func (e *dataEnv) beginRestore(id SnapshotID, source cluster.Ino, name string) uint64 {
	return e.resultID(e.apply("", BeginRestore{Snapshot: id, Source: source, Dir: cluster.RootIno, Name: name}))
}

// repeatLast applies the previous command again, as a proposer does after a lost reply.
func (e *dataEnv) repeatLast() ([]byte, error) {
	e.index++
	return fsm.SplitResult(e.m.Apply([]cluster.Entry{{Index: e.index, Term: 1, Command: e.log[len(e.log)-1].Command}})[0])
}

func (e *dataEnv) at(id SnapshotID) SnapshotView {
	e.t.Helper()
	v, err := e.view.At(id)
	if err != nil {
		e.t.Fatalf("snapshot %d: %v", id, err)
	}
	return v
}

func (e *dataEnv) named(name string) cluster.Ino {
	d, _ := e.view.Lookup(cluster.RootIno, name)
	return d.Ino
}

func (e *dataEnv) finishSnapshotSteps() (n int) {
	for steps := e.view.SnapshotSteps(); len(steps) > 0; steps = e.view.SnapshotSteps() {
		e.must("", steps[0])
		n++
	}
	return n
}

func (e *dataEnv) dropSnapshot(id SnapshotID) (steps int) {
	e.must("", DeleteSnapshot{ID: id})
	return e.finishSnapshotSteps()
}

func (e *dataEnv) releaseAll() {
	var c ReleaseUnlinked
	for u := range e.view.Unlinked {
		c.Inos = append(c.Inos, u.Ino)
	}
	e.must("a", c)
}

func (e *dataEnv) removeAndReap(name string) {
	e.must("", Remove{Dir: cluster.RootIno, Name: name})
	e.releaseAll()
	e.must("", Reap{Max: maxReap})
}

func (e *dataEnv) wantErr(c fsm.Body, want error) {
	e.t.Helper()
	if _, err := e.apply("", c); err != want {
		e.t.Fatalf("%T%+v: got %v, want %v", c, c, err, want)
	}
}

// fragmented creates a file of n one-byte extents in one blob.
func (e *dataEnv) fragmented(name string, set ReplicaSet, n uint32) (cluster.Ino, NewBlob) {
	c := CommitExtents{Ino: e.create(name), Blobs: []NewBlob{e.blob("a", set, n)}}
	for i := range n {
		c.Extents = append(c.Extents, NewExtent{Off: 2 * uint64(i), Len: 1, Blob: c.Blobs[0].ID, BlobOff: i})
	}
	e.must("a", c)
	return c.Ino, c.Blobs[0]
}

func TestSnapshotNames(t *testing.T) {
	e, _ := newSnapshotEnv(t)
	id := e.snapshot("s")
	if again := e.resultID(e.repeatLast()); again != uint64(id) {
		t.Errorf("a retry returns snapshot %d, want %d", again, id)
	}
	for name, want := range map[string]error{"s": cluster.EEXIST, "": cluster.EINVAL, "..": cluster.EBADNAME, "a/b": cluster.EBADNAME} {
		e.wantErr(CreateSnapshot{Name: name}, want)
	}
	v := e.at(id)
	d, _ := e.view.Diff(id, 0)
	e.must("", DeleteSnapshot{ID: id})
	if index, _ := e.view.SnapshotsChanged(); index != e.index {
		t.Errorf("the snapshots changed at %d, want %d", index, e.index)
	}
	next := e.snapshot("s")
	e.dropSnapshot(id)
	if s, _ := e.view.SnapshotNamed("s"); next == id || s.ID != next {
		t.Errorf("the name leads to %d after %d was replaced by %d", s.ID, id, next)
	}
	if err := d.Inodes(context.Background(), 0, nil); err != cluster.ESTALE || v.Err() != cluster.ESTALE {
		t.Errorf("readers of a deleted snapshot get %v and %v, want ESTALE", err, v.Err())
	}
	e.check()
}

func TestSnapshotHoldsBlobs(t *testing.T) {
	e, set := newSnapshotEnv(t)
	const size = sweepVersions + 10
	ino, b := e.fragmented("f", set, size)
	class := e.attrOf(ino).Class
	first, second := e.snapshot("1"), e.snapshot("2")
	holds := func(want uint64) {
		t.Helper()
		blob, _ := e.view.Blob(b.ID)
		if got := e.view.SnapshotSpace().Data; got != want || blob.Thin() || e.inGarbage(set.ID, b.ID) {
			t.Fatalf("snapshots hold %d bytes, want %d, of blob %+v", got, want, blob)
		}
	}
	holds(0)
	e.must("", Punch{Ino: ino, Len: 2 * 400})
	holds(400)
	e.removeAndReap("f")
	e.snapshot("after the removal")
	if steps := e.dropSnapshot(second); steps != 2 {
		t.Errorf("the sweep took %d steps, want 2", steps)
	}
	holds(size)
	if got, _ := e.view.LastClass(ino); got != class {
		t.Errorf("the deleted file has class %+v, want %+v", got, class)
	}
	e.must("", DeleteSnapshot{ID: first})
	e.must("", SweepSnapshot{ID: first})
	e.check()
	e.finishSnapshotSteps()
	if got := e.view.SnapshotSpace(); got != (SnapshotSpace{}) || !e.inGarbage(set.ID, b.ID) {
		t.Errorf("the blob is not garbage, or snapshots still hold %+v", got)
	}
}

func TestSnapshotFollowsPacking(t *testing.T) {
	e, set := newSnapshotEnv(t)
	ino, old := e.create("f"), e.blob("a", set, 100)
	c := commitOf(ino, old)
	c.Extents = append(c.Extents, inline(100, page(1, 8000)))
	e.must("a", c)
	want, id := e.copyTree(e.view, ino), e.snapshot("s")
	p := e.packing("a", set, 8100)
	p.all(8100, ino)
	p.run()
	e.sameTree("packed", e.copyTree(e.at(id).View, ino), want)
	if got := e.view.SnapshotSpace(); got.Data != 0 || got.Metadata > 100 || !e.inGarbage(set.ID, old.ID) {
		t.Errorf("the snapshot keeps a second copy: %+v", got)
	}
	if got := e.extents(ino); strings.Count(got, "\n") != 1 {
		t.Errorf("the live extents were not joined:\n%s", got)
	}
	e.check()
}

// A file is removed before each scan of a reader in turn.
func TestSnapshotReadDuringRemoval(t *testing.T) {
	e, set := newSnapshotEnv(t)
	for turn := range 6 {
		ino, _ := e.fragmented("f", set, 30)
		scans := 0
		v, _ := View{racingReader{e.view.Reader, func() {
			if scans++; scans == turn+1 {
				e.removeAndReap("f")
			}
		}}}.At(e.snapshot(fmt.Sprint(turn)))
		if got := countExtents(v.Reader, fileMap{ino: ino}, 0, maxOffset, 100); got != 30 || e.named("f") != 0 {
			t.Fatalf("removal before scan %d of %d: read %d extents, want 30", turn, scans, got)
		}
	}
}

func TestSnapshotSchedule(t *testing.T) {
	e, _ := newSnapshotEnv(t)
	run := func(at string, want ...string) {
		t.Helper()
		now, _ := time.Parse(time.DateTime, at)
		e.now = cluster.Time(now.UnixNano())
		for _, p := range []period.Period{period.Hourly, period.Daily, period.Weekly, period.Hourly, period.Daily, period.Weekly} { // two leaders
			e.must("", RunSnapshotSchedule{Period: p})
		}
		var got []string
		for _, s := range e.view.Snapshots() {
			got = append(got, s.Name)
		}
		if due := e.view.DueSnapshots(e.now); !slices.Equal(got, want) || due != nil {
			t.Fatalf("at %s: got %q, want %q; still due: %v", at, got, want, due)
		}
	}
	e.wantErr(SetSnapshotSchedule{SnapshotSchedule{Hourly: MaxSnapshots, Daily: 1}}, cluster.EINVAL)
	e.wantErr(RunSnapshotSchedule{Period: period.Monthly + 1}, cluster.EINVAL)
	const manual, weekly = "hourly-mine", "weekly-2024-01-08"
	e.snapshot(manual)
	e.must("", SetSnapshotSchedule{SnapshotSchedule{Hourly: 2, Weekly: 1}})
	run("2024-01-07 23:10:00", manual, "hourly-2024-01-07_2300", "weekly-2024-01-01")
	run("2024-01-08 00:00:00", manual, "hourly-2024-01-07_2300", "hourly-2024-01-08_0000", weekly)
	run("2024-01-08 09:30:00", manual, "hourly-2024-01-08_0000", weekly, "hourly-2024-01-08_0900")
	e.dropSnapshot(e.view.Snapshots()[3].ID)
	run("2024-01-08 09:40:00", manual, "hourly-2024-01-08_0000", weekly)
	run("2024-01-08 08:59:00", manual, "hourly-2024-01-08_0000", weekly) // a slow clock
	e.must("", SetSnapshotSchedule{SnapshotSchedule{Hourly: 1}})
	run("2099-01-01 00:00:00", manual, weekly, "hourly-2099-01-01_0000") // a wrong one
	run("2024-01-08 10:00:00", manual, weekly, "hourly-2024-01-08_1000")
	e.check()
}

func TestSnapshotLimit(t *testing.T) {
	testtier.FullOnly(t)
	e, _ := newSnapshotEnv(t)
	e.must("", SetSnapshotSchedule{SnapshotSchedule{Hourly: 1, Daily: 1}})
	e.must("", RunSnapshotSchedule{Period: period.Hourly})
	for i := range MaxSnapshots - 1 {
		e.snapshot(fmt.Sprint(i))
	}
	e.now += cluster.Time(time.Hour)
	e.wantErr(CreateSnapshot{Name: "more"}, cluster.ENOSPC)
	e.wantErr(RunSnapshotSchedule{Period: period.Daily}, cluster.ENOSPC)
	e.wantErr(RunSnapshotSchedule{Period: period.Hourly}, nil)
	if due := e.view.DueSnapshots(e.now); !slices.Equal(due, []period.Period{period.Daily}) {
		t.Errorf("due: %v, want the failed one", due)
	}
}

func TestSnapshotRestore(t *testing.T) {
	e, set := newSnapshotEnv(t)
	ino, b := e.fragmented("f", set, restoreStep+10)
	e.must("", Link{Ino: ino, Dir: cluster.RootIno, Name: "link"})
	data, want, snap := e.read(ino), e.copyTree(e.view, cluster.RootIno).restorable(), e.snapshot("s")
	e.wantErr(BeginRestore{Snapshot: snap, Source: ino, Dir: cluster.RootIno, Name: "f"}, cluster.EEXIST)
	e.wantErr(BeginRestore{Snapshot: snap, Source: e.create("new"), Dir: cluster.RootIno, Name: "g"}, cluster.ENOENT)
	e.removeAndReap("f")
	e.removeAndReap("link")

	for _, c := range []struct {
		name      string
		interrupt func(r *Restore) fsm.Body
		state     RestoreState
		errno     cluster.Errno
	}{
		{"taken", func(r *Restore) fsm.Body { return Link{Ino: e.named("new"), Dir: r.Dir, Name: r.Name} }, RestoreFailed, cluster.EEXIST},
		{"changed", func(r *Restore) fsm.Body { return Punch{Ino: e.named(r.TempName()), Len: 1} }, RestoreFailed, cluster.ECONFLICT},
		{"cancelled", func(r *Restore) fsm.Body { return CancelRestore{ID: r.ID} }, RestoreCancelled, cluster.OK},
	} {
		r, _ := e.view.Restore(e.beginRestore(snap, ino, c.name))
		e.must("", AdvanceRestore{ID: r.ID})
		e.wantErr(DeleteSnapshot{ID: snap}, cluster.ECONFLICT)
		e.must("", c.interrupt(&r))
		before := e.named(c.name)
		e.finishSnapshotSteps()
		if r, _ = e.view.Restore(r.ID); r.State != c.state || r.Errno != c.errno || e.named(c.name) != before {
			t.Fatalf("%s: the restore is %+v, and its destination inode %d", c.name, r, e.named(c.name))
		}
		if a := e.attrOf(e.named(r.TempName())); a.Mode != 0 || bytes.Equal(e.read(a.Ino), data) {
			t.Errorf("%s: the last step was not rolled back: %+v", c.name, a)
		}
		e.removeAndReap(r.TempName())
	}

	id := e.beginRestore(snap, cluster.RootIno, "tree")
	if again := e.resultID(e.repeatLast()); again != id {
		t.Errorf("a retry returns restore %d, want %d", again, id)
	}
	e.finishSnapshotSteps()
	if r, _ := e.view.Restore(id); r.State != Restored || r.Files != 2 || r.Dirs != 1 || r.Bytes != uint64(len(data)) {
		t.Errorf("the restore is %+v", r)
	}
	e.dropSnapshot(snap)
	e.sameTree("restored", e.copyTree(e.view, e.named("tree")).restorable(), want)
	if got := e.refs(b.ID); got != b.Len {
		t.Errorf("the shared blob has %d references, want %d", got, b.Len)
	}
	e.check()
}

func TestSnapshotCheck(t *testing.T) {
	e, write := newRaw(t)
	defer e.close()
	e.must("", Format{Class: cluster.Class{Copies: 2}})
	e.open("a", "n1")
	ino, _ := e.fragmented("f", e.set(1, 2), 1)
	e.must("", SetXattr{Ino: ino, Name: "x"})
	entry, _ := e.view.Lookup(cluster.RootIno, "f")
	id := e.snapshot("s")
	e.removeAndReap("f")
	old := func(key []byte) []byte { return appendHistoryKey(nil, key, id) }
	for want, key := range map[string][]byte{
		"-1 inodes":                 old(appendInodeKey(nil, ino)),
		"-1 directory entries":      old(appendDirentKey(nil, cluster.RootIno, entry.Cookie)),
		"-1 bytes of data":          old(appendExtentKey(nil, fileMap{ino: ino}, 1)),
		"references from snapshots": old(appendExtentKey(nil, fileMap{ino: ino}, 1)),
		"-2 bytes of extended":      old(appendXattrKey(nil, ino, "x")),
		"from the history index":    appendDeathKey(nil, id, appendInodeKey(nil, ino)),
		"belongs to no snapshot":    snapshotKey(id),
		"writes preserve":           snapshotKey(id),
		"name index":                snapshotNameKey("s"),
		"recorded space":            snapshotSpaceKey,
	} {
		val, _ := e.view.Get([]byte{}, key)
		write(raw{string(key): nil})
		if got := strings.Join(e.problems(), "\n"); !strings.Contains(got, want) {
			t.Errorf("without key %x: want %q, got\n%s", key, want, got)
		}
		write(raw{string(key): val})
	}
	e.check()
}

// TestFailedRestoreFreesItsCopy lets a restore fail at a quota, and at a name that is taken.
func TestFailedRestoreFreesItsCopy(t *testing.T) {
	for _, errno := range []cluster.Errno{cluster.EDQUOT, cluster.EEXIST} {
		e, set := newSnapshotEnv(t)
		e.must("", StepAudit{Raises: true})
		e.fragmented("f", set, restoreStep+10)
		if errno == cluster.EDQUOT {
			limits := Limits{Hard: Usage{Bytes: 2*e.attrOf(e.named("f")).Used - 1}}
			e.must("", SetQuota{Target: QuotaTarget{Kind: QuotaTree, ID: uint64(cluster.RootIno)}, Limits: limits})
		}
		for e.view.Uncounted() > 0 {
			e.must("", CountQuotas{})
		}
		r, _ := e.view.Restore(e.beginRestore(e.snapshot("s"), cluster.RootIno, "copy"))
		partial := e.named(r.TempName())
		if errno == cluster.EEXIST {
			e.create("copy")
		}
		e.finishSnapshotSteps()
		r, _ = e.view.Restore(r.ID)
		_, left := e.view.Lookup(r.Dir, r.TempName())
		if removal, _ := e.view.Removal(partial); r.Errno != errno || left || !removal.Freeing {
			t.Errorf("the restore is %+v, its copy has a name: %v, and its removal is %+v", r, left, removal)
		}
	}
}
