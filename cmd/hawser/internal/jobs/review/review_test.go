package review

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/vfs/packing"
	"github.com/hawserfs/hawser/vfs/recoding"
)

const blobLen = 8192

var (
	content = make([]byte, blobLen)
	scratch = cluster.Class{Copies: 1}
	safe    = cluster.Class{Copies: 3}
	cold    = cluster.Class{Copies: 3, Remote: 1}
)

// An env is a real state machine, Reviewer and Recoder. Only the stores and the remote are
// fakes, in which every blob has the same content. Replica set n has n copies.
type env struct {
	*testing.T
	recode.Blobs
	recode.Tier
	*jobtest.Volume
	reviewer Reviewer

	mu       sync.Mutex
	blobs    uint32
	putError error
	before   func(fsm.Body) // runs before each command of the Reviewer
}

func newEnv(t *testing.T) *env {
	e := &env{T: t, Volume: jobtest.NewVolume(t), before: func(fsm.Body) {}}
	e.do(&fsm.OpenWriter{Node: "n", Nonce: 1})
	e.do(volume.Format{Class: safe})
	for n := range uint8(3) {
		e.do(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1, 2, 3}[:n+1], Copies: n + 1}})
	}
	r := recode.New(recode.Config{
		Volume: recodeVolume{recoding.View{View: e.View()}, e}, Blobs: e, Tier: e,
		Wait: pace.New(0).Wait, NoSpace: func(cluster.Class) bool { return false },
	})
	e.reviewer = Reviewer{Volume: e, Conform: r.Conform, Now: func() cluster.Time { return 1 }, Proceed: func() bool { return true }}
	e.reviewer.Level = func() cluster.Level { return cluster.NewestLevel }
	return e
}

type recodeVolume struct {
	recoding.View
	e *env
}

func (v recodeVolume) Writer(context.Context) (recode.Writer, error) { return v.e, nil }

func (v recodeVolume) SetClass(ctx context.Context, ino cluster.Ino, class cluster.Class) error {
	return v.e.Commit(ctx, volume.SetClass{Ino: ino, Class: class})
}

func (e *env) Commit(_ context.Context, c fsm.Body) error {
	e.before(c)
	_, err := e.apply(c)
	return err
}

func (e *env) apply(c fsm.Body) ([]byte, error) {
	return e.Apply(c, func(index uint64) fsm.Envelope { return fsm.Envelope{Writer: 1, Seq: index, Time: cluster.Time(index)} })
}

func (e *env) do(c fsm.Body) []byte {
	e.Helper()
	body, err := e.apply(c)
	if err != nil {
		e.Fatalf("%T: %v", c, err)
	}
	return body
}

func (e *env) Alloc() (cluster.BlobID, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.blobs++
	return cluster.MakeBlobID(1, e.blobs), nil
}

func (e *env) Finish(...cluster.BlobID) {}

func (e *env) Recode(_ context.Context, b, from cluster.BlobID, to placement.Placed) (bool, error) {
	_, err := e.apply(volume.Recode{Blob: b, From: from, To: volume.NewBlob{ID: to.Blob, Set: to.Set, Epoch: to.Epoch, Len: to.Len, CRC: to.CRC}})
	return true, err
}

func (e *env) Place(_ context.Context, _ cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), _ [][]byte) (placement.Placed, []cluster.BlobID, error) {
	id, _ := alloc()
	return placement.Placed{Blob: id, Set: cluster.ReplicaSetID(o.Copies), Epoch: 1, Len: blobLen, CRC: checksum.Sum(content)}, nil, e.putError
}

func (e *env) Fill(_ context.Context, _ cluster.GroupID, _ placement.Coded, off uint32, dst []byte) error {
	copy(dst, content[off:])
	return nil
}

func (e *env) Ready(cluster.RemoteID) error { return nil }

func (e *env) Cold(cluster.Ino) bool { return true }

func (e *env) Offload(_ context.Context, id cluster.BlobID, remote cluster.RemoteID) (uint64, bool, error) {
	if !e.View().MayOffload(e.blob(id), remote) {
		return 0, true, nil
	}
	return blobLen, false, e.offload(id)
}

func (e *env) Read(_ context.Context, _ cluster.BlobID, dst []byte) error {
	copy(dst, content)
	return nil
}

func (e *env) create(name string, class cluster.Class) cluster.Ino {
	e.do(volume.SetClass{Ino: cluster.RootIno, Class: class})
	e.do(volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, Gen: 1})
	entry, _ := e.View().Lookup(cluster.RootIno, name)
	return entry.Ino
}

// write replaces the content of a file with a new blob of its class.
func (e *env) write(ino cluster.Ino) cluster.BlobID {
	a, _ := e.View().Inode(ino)
	id, _ := e.Alloc()
	b := volume.NewBlob{ID: id, Set: cluster.ReplicaSetID(a.Class.Copies), Epoch: 1, Len: blobLen, CRC: checksum.Sum(content)}
	e.do(volume.CommitExtents{Ino: ino, Blobs: []volume.NewBlob{b}, Extents: []volume.NewExtent{{Len: blobLen, Blob: id}}})
	return id
}

func (e *env) clone(src cluster.Ino, name string, class cluster.Class) cluster.Ino {
	dst := e.create(name, class)
	e.do(volume.Clone{Src: src, Dst: dst})
	return dst
}

func (e *env) restore(source cluster.Ino) {
	id, _ := volume.DecodeID(e.do(volume.BeginRestore{Snapshot: 1, Source: source, Dir: cluster.RootIno, Name: "restored"}))
	for r, _ := e.View().Restore(id); r.State == volume.Restoring; r, _ = e.View().Restore(id) {
		e.do(volume.StepRestore{ID: id})
	}
}

func (e *env) blob(id cluster.BlobID) *volume.Blob {
	b, _ := e.View().Blob(id)
	return &b
}

func (e *env) offload(id cluster.BlobID) error {
	to, _ := e.Alloc()
	object := volume.Object{Remote: 1, Key: "k", Len: blobLen, Sums: []uint32{1}}
	_, err := e.apply(volume.Offload{Blob: id, From: e.blob(id).Stored, To: to, CRC: checksum.Sum(content), Object: object})
	return err
}

func (e *env) weak() int {
	list, _ := e.View().WeakBlobs(0, 100)
	return len(list)
}

// settle runs passes until one commits nothing.
func (e *env) settle() {
	e.Helper()
	for range 5 {
		before := e.Index()
		if err := e.reviewer.Pass(e.Context()); err != nil {
			e.Fatal(err)
		}
		if e.Index() == before && e.weak() == 0 && len(e.View().Reviews(0, 1)) == 0 {
			return
		}
	}
	e.Fatal("the job does not settle")
}

func (e *env) wantOwners(id cluster.BlobID, want ...cluster.Ino) {
	e.Helper()
	if got, known := e.View().Owners(e.blob(id)); !known || !slices.Equal(sortedSet(got), want) {
		e.Errorf("got the owners %v (known: %v), want %v", got, known, want)
	}
}

// Each case leaves a file of class safe with a blob that has one copy.
var waysToGetData = map[string]func(*env) cluster.BlobID{
	"clone": func(e *env) cluster.BlobID {
		src := e.create("src", scratch)
		id := e.write(src)
		e.clone(src, "dst", safe)
		return id
	},
	"clone, then link and rename": func(e *env) cluster.BlobID {
		src := e.create("src", scratch)
		id := e.write(src)
		e.do(volume.Link{Ino: e.clone(src, "dst", safe), Dir: cluster.RootIno, Name: "link"})
		e.do(volume.Rename{FromDir: cluster.RootIno, FromName: "dst", ToDir: cluster.RootIno, ToName: "src"})
		return id
	},
	"clone of a blob with unknown owners": func(e *env) cluster.BlobID {
		src := e.create("src", scratch)
		id := e.write(src)
		for i := range 70 {
			e.clone(src, fmt.Sprint(i), scratch)
		}
		e.clone(src, "dst", safe)
		return id
	},
	"clone that only a snapshot has": func(e *env) cluster.BlobID {
		src := e.create("src", scratch)
		id := e.write(src)
		dst := e.clone(src, "dst", safe)
		e.do(volume.CreateSnapshot{Name: "s"})
		e.write(dst)
		return id
	},
	"restore after a conversion to fewer copies": func(e *env) cluster.BlobID {
		f := e.create("f", safe)
		id := e.write(f)
		e.do(volume.CreateSnapshot{Name: "s"})
		e.do(volume.SetClass{Ino: f, Class: scratch})
		to, _, _ := e.Place(e.Context(), 0, placement.Options{Copies: 1}, e.Alloc, nil)
		if _, err := e.Recode(e.Context(), id, id, to); err != nil {
			e.Fatal(err)
		}
		e.restore(f)
		return id
	},
}

func (e *env) mkdir(parent cluster.Ino, name string) cluster.Ino {
	e.do(volume.Create{Dir: parent, Name: name, Type: cluster.TypeDirectory, Gen: 1})
	return e.View().InodeBelow(parent, name)
}

func (e *env) class(ino cluster.Ino) cluster.Class {
	a, _ := e.View().Inode(ino)
	return a.Class
}

// TestMovedDataReachesItsClass gives /scratch/tree/sub/0, or its whole tree, a name in the root.
func TestMovedDataReachesItsClass(t *testing.T) {
	const root, files = cluster.RootIno, 300 // more than one step takes
	type layout struct{ scratch, tree, sub, file cluster.Ino }
	for name, c := range map[string]struct {
		move  func(*env, layout)
		moved int
	}{
		"rename": {func(e *env, l layout) { e.do(volume.Rename{FromDir: l.sub, FromName: "0", ToDir: root, ToName: "f"}) }, 1},
		"link":   {func(e *env, l layout) { e.do(volume.Link{Ino: l.file, Dir: root, Name: "f"}) }, 1},
		"restore": {func(e *env, l layout) {
			e.do(volume.CreateSnapshot{Name: "s"})
			e.restore(l.tree)
		}, files},
		"move of a tree": {func(e *env, l layout) { e.do(volume.MoveTree{Ino: l.tree, From: "/scratch/tree", To: "/tree"}) }, files},
		"undo elsewhere": {func(e *env, l layout) {
			e.do(volume.RemoveTree{Dir: l.scratch, Name: "tree", Ino: l.tree, Path: "/scratch/tree", Due: 1 << 60})
			e.do(volume.UndoRemoval{Ino: l.tree, Dir: root, Name: "tree"})
		}, files},
		"undo in place": {func(e *env, l layout) {
			e.do(volume.RemoveTree{Dir: root, Name: "scratch", Ino: l.scratch, Path: "/scratch", Due: 1 << 60})
			e.do(volume.UndoRemoval{Ino: l.scratch, Dir: root, Name: "scratch"})
		}, 0},
		"new name of scratch": {func(e *env, _ layout) {
			e.do(volume.Rename{FromDir: root, FromName: "scratch", ToDir: root, ToName: "tmp"})
		}, 0},
		"tree whose files are renamed meanwhile": {func(e *env, l layout) {
			e.do(volume.SetClass{Ino: l.sub, Class: safe})
			e.do(volume.Rename{FromDir: l.scratch, FromName: "tree", ToDir: root, ToName: "tree"})
			e.do(volume.StepAudit{Raises: true})
			for i := range files {
				e.do(volume.Rename{FromDir: l.sub, FromName: fmt.Sprint(i), ToDir: l.sub, ToName: fmt.Sprint("new", i)})
			}
		}, files},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t)
			e.settle()
			l := layout{scratch: e.mkdir(root, "scratch")}
			e.do(volume.SetClass{Ino: l.scratch, Class: scratch})
			l.tree = e.mkdir(l.scratch, "tree")
			l.sub = e.mkdir(l.tree, "sub")
			var blobs []cluster.BlobID
			for i := range files {
				e.do(volume.Create{Dir: l.sub, Name: fmt.Sprint(i), Type: cluster.TypeRegular, Gen: 1})
				blobs = append(blobs, e.write(e.View().InodeBelow(l.sub, fmt.Sprint(i))))
			}
			l.file = e.View().InodeBelow(l.sub, "0")
			c.move(e, l)
			if e.View().Raising() != (c.moved > 0) {
				t.Errorf("health learns of moved files: %v", e.View().Raising())
			}
			e.settle()
			for i, id := range blobs {
				if copies := e.blob(id).Set; (copies == 3) != (i < c.moved) {
					t.Fatalf("file %d has %d copies", i, copies)
				}
			}
			if e.View().Raising() || e.class(l.scratch) != scratch {
				t.Errorf("the queue is not empty, or scratch has the class %+v", e.class(l.scratch))
			}
		})
	}
}

// TestMoveNeverLowersRedundancy moves a file between classes.
func TestMoveNeverLowersRedundancy(t *testing.T) {
	coded := func(copies, parity uint8) cluster.Class {
		return cluster.Class{Copies: copies, Code: cluster.Code{K: 4, M: parity}}
	}
	for _, c := range []struct{ file, dir, want cluster.Class }{
		{safe, scratch, safe},
		{safe, coded(3, 2), safe},
		{scratch, coded(3, 2), coded(3, 2)},
		{coded(3, 1), safe, safe},
		{coded(2, 3), safe, coded(3, 3)},
		{cluster.Class{Copies: 1, Disk: cluster.SSD, Consistency: cluster.Relaxed}, safe, cluster.Class{Copies: 3, Consistency: cluster.Relaxed}},
	} {
		e := newEnv(t)
		e.settle()
		dir := e.mkdir(cluster.RootIno, "dir")
		e.do(volume.SetClass{Ino: dir, Class: c.dir})
		f := e.create("f", c.file)
		e.do(volume.Rename{FromDir: cluster.RootIno, FromName: "f", ToDir: dir, ToName: "f"})
		if got := e.class(f); got != c.want {
			t.Errorf("%+v in %+v: got %+v", c.file, c.dir, got)
		}
	}
}

func TestDataReachesItsClass(t *testing.T) {
	for name, prepare := range waysToGetData {
		for _, earlierRelease := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/earlier release %v", name, earlierRelease), func(t *testing.T) {
				e := newEnv(t)
				if !earlierRelease {
					e.settle()
				}
				id := prepare(e)
				if !earlierRelease && e.weak() != 1 {
					t.Error("the command did not list the blob as weak")
				}
				e.putError = cluster.ENOSPC
				if err := e.reviewer.Pass(t.Context()); !errors.Is(err, cluster.ENOSPC) || e.weak() != 1 {
					t.Errorf("with full disks: got %v and %d weak blobs, want ENOSPC and 1", err, e.weak())
				}
				e.putError = nil
				if e.settle(); e.blob(id).Set != 3 {
					t.Errorf("the blob has %d copies, want 3", e.blob(id).Set)
				}
			})
		}
	}
}

func TestStrongerClassOutsideAFinishedConversion(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		e := newEnv(t)
		f := e.create("f", scratch)
		id := e.write(f)
		e.settle()
		var c volume.PutConversionResult
		if cancelled {
			c, _ = volume.DecodePutConversionResult(e.do(volume.PutConversion{Conversion: volume.NewConversion(cluster.RootIno, "/", safe)}))
		}
		e.do(volume.SetClass{Ino: f, Class: safe})
		if c.Conversion.State = volume.ConversionCancelled; cancelled {
			e.do(volume.PutConversion(c))
		}
		if e.settle(); e.blob(id).Set != 3 {
			t.Errorf("cancelled %v: the blob has %d copies, want 3", cancelled, e.blob(id).Set)
		}
	}
}

// The release at level 5 finished a conversion to a class with a remote without giving the class's
// copies to a shared blob that had to stay local.
func TestRepairOfABlobThatAConversionLeftWeak(t *testing.T) {
	for name, repair := range map[string]func(*env, cluster.Ino){
		"first audit": func(e *env, _ cluster.Ino) { e.settle() },
		"repeated conversion": func(e *env, f cluster.Ino) {
			v := recodeVolume{recoding.View{View: e.View()}, e}
			c := recode.Conversion{Dir: f, File: true, Copies: cold.Copies, Remote: cold.Remote}
			if done, err := recode.New(recode.Config{Volume: v, Blobs: e, Tier: e, Wait: pace.New(0).Wait, NoSpace: func(cluster.Class) bool { return false }}).Convert(c, v, nil).Pass(e.Context()); !done || err != nil {
				e.Fatalf("done: %v, error: %v", done, err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t)
			f := e.create("f", scratch)
			id := e.write(f)
			e.clone(f, "local", scratch)
			c, _ := volume.DecodePutConversionResult(e.do(volume.PutConversion{Conversion: volume.NewConversion(cluster.RootIno, "/", cold)}))
			e.do(volume.SetClass{Ino: f, Class: cold})
			c.Conversion.State = volume.Converted
			e.do(volume.PutConversion(c))
			volume.Check(e.View(), func(p volume.Problem) { t.Errorf("the manual says that check does not report this: %v", p) })
			if e.blob(id).Set != 1 || e.weak() != 0 {
				t.Fatal("the blob is not weak, or is already listed")
			}
			if repair(e, f); e.blob(id).Set != 3 {
				t.Errorf("the blob has %d copies, want 3", e.blob(id).Set)
			}
		})
	}
}

func TestBlobIsNotWeakAfterItsCloneIsRewritten(t *testing.T) {
	e := newEnv(t)
	e.settle()
	src := e.create("src", scratch)
	id := e.write(src)
	e.write(e.clone(src, "dst", safe))
	e.putError = cluster.ENOSPC
	_ = e.reviewer.Pass(t.Context()) // it fails to copy the blob, and then finds that nobody needs that
	if e.settle(); e.blob(id).Set != 1 {
		t.Errorf("the blob has %d copies, want 1", e.blob(id).Set)
	}
}

func TestCloneRecallsOffloadedData(t *testing.T) {
	e := newEnv(t)
	e.settle()
	src := e.create("src", cold)
	id := e.write(src)
	if err := e.offload(id); err != nil {
		t.Fatal(err)
	}
	e.clone(src, "also cold", cold)
	if e.settle(); e.blob(id).Remote == 0 {
		t.Error("the blob was recalled although all its files have a remote")
	}
	e.clone(src, "local", safe)
	if e.settle(); e.blob(id).Set != 3 {
		t.Errorf("got %+v, want three local copies", e.blob(id))
	}
}

func TestRewrittenSourceDoesNotKeepDataLocal(t *testing.T) {
	e := newEnv(t)
	e.settle()
	last := e.create("last", safe)
	id := e.write(last)
	step := e.clone(last, "step-1", cold)
	if e.settle(); e.offload(id) == nil {
		t.Fatal("a blob that a local file uses was offloaded")
	}
	postponed := e.View().ColdFiles(0, 1)[0]
	e.write(last)
	e.settle()
	e.wantOwners(id, step)
	if f := e.View().ColdFiles(0, 1)[0]; f.Index == postponed.Index || f.Due != postponed.Due {
		t.Errorf("got %+v after %+v, want the file queued again for the same time", f, postponed)
	}
	if err := e.offload(id); err != nil {
		t.Error(err)
	}
}

func TestOwnersOfAMuchSharedBlob(t *testing.T) {
	for _, earlierRelease := range []bool{false, true} {
		e := newEnv(t)
		if !earlierRelease {
			e.settle()
		}
		src := e.create("src", cold)
		id := e.write(src)
		var want []cluster.Ino
		for i := range 200 {
			want = append(want, e.clone(src, fmt.Sprint(i), cold))
		}
		if _, known := e.View().Owners(e.blob(id)); known == earlierRelease {
			t.Errorf("earlier release %v: the owners are known: %v", earlierRelease, known)
		}
		e.write(src)
		e.settle()
		e.wantOwners(id, want...)
		if b, _ := (packing.View{View: e.View()}).Blob(id); b.Fixed || e.offload(id) != nil {
			t.Errorf("earlier release %v: the blob cannot be compacted or offloaded", earlierRelease)
		}
	}
}

func TestCloneDuringAReviewStaysAnOwner(t *testing.T) {
	e := newEnv(t)
	e.settle()
	a := e.create("a", safe)
	id := e.write(a)
	b := e.clone(a, "b", safe)
	e.write(a)
	var c cluster.Ino
	e.before = func(fsm.Body) {
		if c == 0 {
			c = e.clone(b, "c", safe)
		}
	}
	e.settle()
	e.wantOwners(id, b, c)
}

// The blob has only one owner here, so it does not count as shared.
func TestCloneFromOwnSnapshotRecallsOffloadedData(t *testing.T) {
	e := newEnv(t)
	f := e.create("f", cold)
	id := e.write(f)
	if err := e.offload(id); err != nil {
		t.Fatal(err)
	}
	e.do(volume.CreateSnapshot{Name: "s"})
	e.write(f)
	e.do(volume.SetClass{Ino: f, Class: safe})
	e.settle()
	e.do(volume.Clone{Snapshot: 1, Src: f, Dst: f})
	if e.settle(); e.blob(id).Remote != 0 || e.blob(id).Set != 3 {
		t.Errorf("got %+v, want three local copies", e.blob(id))
	}
}
