package volume

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

func emptying(ino cluster.Ino) SetAttr {
	return SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetSize}}
}

// newLargeFile creates /f with more extents and reservations than a truncation frees at once.
func newLargeFile(t *testing.T) (*dataEnv, ReplicaSet, cluster.Ino, NewBlob) {
	lowerLimit(t, maxTruncate, 8)
	e, set := newSnapshotEnv(t)
	e.must("", StepAudit{})
	e.must("", SetQuota{Target: treeAt(cluster.RootIno), Limits: Limits{Hard: Usage{Bytes: 1000}}})
	ino, blob := e.fragmented("f", set, 20)
	for i := range uint64(10) {
		e.must("", reserveRange(ino, 100+10*i, 5))
	}
	return e, set, ino, blob
}

// reapChecking reaps in small steps, and checks the volume after each.
func (e *dataEnv) reapChecking() (steps int) {
	e.t.Helper()
	for ; e.view.Reapable(0); steps++ {
		e.must("", Reap{Max: 7})
		e.check()
	}
	return steps
}

func TestEmptyingTakesEffectBeforeReap(t *testing.T) {
	e, set, ino, blob := newLargeFile(t)
	old, clone := e.read(ino), e.create("clone")
	e.must("", Clone{Src: ino, Dst: clone})
	before := e.snapshot("before")

	e.must("", emptying(ino))
	e.check()
	quota := e.view.Quota(treeAt(cluster.RootIno)).Used.Bytes
	if a := e.attrOf(ino); a.Size != 0 || a.Used != 0 || quota != 20 || e.view.Usage().Bytes != 20 || e.view.Reserved(cluster.AnyDisk) != 0 {
		t.Fatalf("got %+v and a quota usage of %d, want an empty file and only the 20 bytes of its clone", a, quota)
	}

	// The new records have the offsets of stale ones, and the rest of the file must be a hole.
	e.must("a", CommitExtents{Ino: ino, Extents: []NewExtent{inline(4, []byte("x"))}})
	e.must("", reserveRange(ino, 100, 5))
	want := append([]byte("\x00\x00\x00\x00x"), make([]byte, 100)...)
	during := e.snapshot("during")
	verify := func(when string) {
		t.Helper()
		for _, c := range []struct {
			name string
			view View
			ino  cluster.Ino
			want []byte
		}{{"file", e.view, ino, want}, {"clone", e.view, clone, old}, {"earlier snapshot", e.at(before).View, ino, old}, {"later snapshot", e.at(during).View, ino, want}} {
			if got := (&dataEnv{t: t, view: c.view}).read(c.ino); !bytes.Equal(got, c.want) {
				t.Errorf("%s Reap, the %s has %q, want %q", when, c.name, got, c.want)
			}
		}
		if got := e.view.ReservedIn(ino, 0, 1000); got != 5 {
			t.Errorf("%s Reap, %d bytes are reserved, want 5", when, got)
		}
	}
	verify("before")
	a := e.attrOf(ino)
	if steps := e.reapChecking(); steps != 5 || e.attrOf(ino) != a {
		t.Errorf("after %d steps the attributes are %+v, want %+v after 5", steps, e.attrOf(ino), a)
	}
	verify("after")

	e.removeAndReap("clone")
	e.dropSnapshot(before)
	e.dropSnapshot(during)
	e.check()
	if !e.inGarbage(set.ID, blob.ID) {
		t.Errorf("the old blob still has %d references", e.refs(blob.ID))
	}
	e.replay()
}

func TestEmptiedAgainAndRemovedBeforeReap(t *testing.T) {
	e, set, ino, blob := newLargeFile(t)
	e.must("", emptying(ino))
	e.must("", Reap{Max: 25}) // stops among the reservations
	e.sparse("a", ino, 20, 2)
	e.must("", Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1, Attr: emptying(ino).Attr})
	e.sparse("a", ino, 3, 2)
	e.must("", Remove{Dir: cluster.RootIno, Name: "f"})
	e.releaseAll()
	e.reapChecking()
	if r := Check(e.view, func(Problem) {}); r.Inodes != 1 || r.Extents+r.Unlinked != 0 || !e.inGarbage(set.ID, blob.ID) {
		t.Errorf("got %+v, want only the root", r)
	}
}

func TestCheckFindsForgottenStaleRecords(t *testing.T) {
	e, _, ino, _ := newLargeFile(t)
	e.must("", emptying(ino))
	found := 0
	Check(View{Reader: withoutKey{e.view.Reader, string(appendUnlinkedKey(nil, unlinkedStale, ino))}}, func(p Problem) {
		if strings.Contains(p.Text, "nor queued for deletion") {
			found++
		}
	})
	if found != 30 {
		t.Errorf("Check reports %d records, want 20 extents and 10 reservations", found)
	}
}

// Only a regular file waits for Reap when it is removed. So if a mirror gives the number of a
// large file to a directory, the stale records must be gone by then.
func TestMirrorReusesNumberOfEmptiedFile(t *testing.T) {
	lowerLimit(t, maxTruncate, 8)
	e, _ := newSnapshotEnv(t)
	e.must("", StepAudit{})
	j, _ := DecodeJob(e.must("", BeginMirror{Job: PutJob{Job: Job{JobKey: JobKey{Type: "test"}}}}))
	point := MirrorPoint{}
	switchTo := func(updates ...Update) {
		e.must("a", StageUpdates{Fence: j.Fence(), Updates: updates})
		point.Number++
		for m := (Mirror{}); m.At != point; m, _ = e.view.Mirror() {
			e.must("", StepMirror{Fence: j.Fence(), To: point})
		}
	}
	key := UpdateKey{Ino: 2, Kind: UpdateInode}
	data := Update{Ino: key.Ino, Kind: UpdateData}
	for i := range uint64(20) {
		data.Extents = append(data.Extents, inline(2*i, []byte{1}))
	}
	switchTo(Update{UpdateKey: key, Attr: cluster.Attr{Gen: 1, Type: cluster.TypeRegular, Nlink: 1, Size: 40}}, data)
	switchTo(Update{UpdateKey: key, Attr: cluster.Attr{Gen: 2, Type: cluster.TypeDirectory, Nlink: 2, Parent: cluster.RootIno}})
	switchTo(Update{UpdateKey: key, Remove: true})
	e.must("", Reap{Max: 100})
	e.check()
	e.replay()
}

// Log entries from before the first audit replay as in earlier releases, which have no epochs.
func TestEmptyingBeforeFirstAuditFreesAtOnce(t *testing.T) {
	lowerLimit(t, maxTruncate, 8)
	e, set := newSnapshotEnv(t)
	ino, blob := e.fragmented("f", set, 20)
	e.must("", emptying(ino))
	if f := loadFileMap(e.view.Reader, ino); f.epoch != 0 || !e.inGarbage(set.ID, blob.ID) {
		t.Errorf("the file has epoch %d and its blob %d references, want 0 for both", f.epoch, e.refs(blob.ID))
	}
}

func TestRelocateMovesOnlyCurrentEpoch(t *testing.T) {
	e, set, ino, _ := newLargeFile(t)
	outdated := e.packing("a", set, 100)
	outdated.all(100, ino)
	e.must("", emptying(ino))
	e.must("a", CommitExtents{Ino: ino, Extents: []NewExtent{inline(0, []byte("new"))}})
	if r := outdated.run(); slices.Max(r.Moved) != 0 {
		t.Errorf("got the moves %b of stale extents, want none", r.Moved)
	}
	current := e.packing("a", set, 100)
	current.all(100, ino)
	if r := current.run(); !slices.Equal(r.Moved, []byte{1}) {
		t.Errorf("got the moves %b, want that of the new extent", r.Moved)
	}
	e.reapChecking()
	if got := e.read(ino); string(got) != "new" {
		t.Errorf("the file has %q, want %q", got, "new")
	}
}
