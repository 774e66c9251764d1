package volume

import (
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A sealEnv is a volume with the writer "a", /set/sub/file and /outside.
type sealEnv struct {
	*dataEnv
	corrupt                 func(raw)
	top, sub, file, outside cluster.Ino
}

func newSealEnv(t *testing.T) *sealEnv {
	e := &sealEnv{}
	e.dataEnv, e.corrupt = newRaw(t)
	t.Cleanup(e.close)
	e.must("", Format{Mode: 0o777, Class: cluster.Class{Copies: 2}, Traces: true})
	e.open("a", "n1")
	e.top = e.add(cluster.RootIno, "set", cluster.TypeDirectory)
	e.sub = e.add(e.top, "sub", cluster.TypeDirectory)
	e.file, e.outside = e.add(e.sub, "file", cluster.TypeRegular), e.create("outside")
	e.must("a", writeData(e.file))
	e.must("a", writeData(e.outside))
	return e
}

func writeData(ino cluster.Ino) fsm.Body {
	return CommitExtents{Ino: ino, Extents: []NewExtent{inline(0, []byte("data"))}}
}

func (e *sealEnv) add(dir cluster.Ino, name string, kind cluster.FileType) cluster.Ino {
	e.must("", Create{Dir: dir, Name: name, Type: kind, Gen: 1})
	d, _ := e.view.Lookup(dir, name)
	return d.Ino
}

func (e *sealEnv) begin(dir cluster.Ino) uint64 {
	e.must("", BeginSeal{Dir: dir})
	return e.index
}

func (e *sealEnv) advance(id uint64, want SealState) Seal {
	e.t.Helper()
	e.must("a", AdvanceSeal{ID: id})
	s, _ := e.view.Seal(id)
	if s.State != want {
		e.t.Fatalf("seal = %+v, want state %d", s, want)
	}
	return s
}

func (e *sealEnv) seal(dir cluster.Ino) uint64 {
	id := e.begin(dir)
	e.advance(id, SealFlushing)
	e.must("a", ConfirmSeal{ID: id, State: SealFlushing})
	e.advance(id, Sealed)
	return id
}

func (e *sealEnv) fails(b fsm.Body, want cluster.Errno) {
	e.t.Helper()
	if _, err := e.apply("a", b); !errors.Is(err, want) {
		e.t.Fatalf("%T%+v: got %v, want %v", b, b, err, want)
	}
}

// tree returns the attributes of everything in and below dir, by path.
func (e *sealEnv) tree(dir cluster.Ino) map[string]cluster.Attr {
	a, _ := e.view.Inode(dir)
	all := map[string]cluster.Attr{"": a}
	e.view.ReadDir(dir, 0, func(d *Dirent) bool {
		for name, a := range e.tree(d.Ino) {
			all["/"+d.Name+name] = a
		}
		return true
	})
	return all
}

func TestSealRefusesChanges(t *testing.T) {
	const root = cluster.RootIno
	e := newSealEnv(t)
	for _, name := range []string{"link1", "link2", "link3"} {
		e.must("", Link{Ino: e.file, Dir: root, Name: name})
	}
	e.create("spare")
	e.must("", SetXattr{Ino: e.file, Name: "x"})
	changes := []fsm.Body{
		writeData(e.file),
		Clone{Src: e.outside, Dst: e.file},
		Punch{Ino: e.file, Len: 2},
		Punch{Ino: e.file, Len: 99, Extend: true},
		SetAttr{Ino: e.file, Attr: cluster.SetAttr{Mask: cluster.SetSize}},
		SetAttr{Ino: e.top, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o777}},
		SetXattr{Ino: e.sub, Name: "y"},
		RemoveXattr{Ino: e.file, Name: "x"},
		Create{Dir: e.sub, Name: "new", Type: cluster.TypeDirectory, Gen: 1},
		Create{Dir: root, Name: "link1", Type: cluster.TypeRegular, Gen: 1, Attr: cluster.SetAttr{Mask: cluster.SetSize}},
		Create{Dir: e.sub, Name: "file", Type: cluster.TypeRegular, Gen: 1, Open: &State{Other: StateID{1}, Client: 1, Access: ShareWrite}},
		PutState{Ino: e.file, State: State{Other: StateID{1}, Client: 1, Access: ShareWrite}},
		PutState{Ino: e.file, State: State{Other: StateID{1}, Client: 1, Access: ShareRead, Deny: ShareRead}},
		Link{Ino: e.outside, Dir: e.sub, Name: "in"},
		Link{Ino: e.file, Dir: root, Name: "out"},
		Remove{Dir: root, Name: "link1"},
		Remove{Dir: e.sub, Name: "file"},
		Rename{FromDir: root, FromName: "link2", ToDir: root, ToName: "moved"},
		Rename{FromDir: root, FromName: "spare", ToDir: root, ToName: "link3"},
		Rename{FromDir: root, FromName: "outside", ToDir: e.top, ToName: "moved"},
		Rename{FromDir: e.top, FromName: "sub", ToDir: root, ToName: "sub"},
		Rename{FromDir: root, FromName: "set", ToDir: root, ToName: "renamed"},
	}
	id := e.seal(e.top)
	before := e.tree(root)
	for _, next := range []fsm.Body{BeginUnseal{ID: id}, ConfirmSeal{ID: id, State: Unsealing}} {
		for _, b := range changes {
			e.fails(b, cluster.EROFS)
		}
		e.must("a", Touch{Inos: []cluster.Ino{e.file}, Atime: 1 << 60})
		e.must("a", next)
	}
	if got := e.tree(root); !maps.Equal(got, before) {
		t.Fatalf("tree = %v, want %v", got, before)
	}
	e.check()
	e.must("a", FinishUnseal{ID: id})
	for _, b := range changes {
		e.must("a", b)
	}
	e.check()
	e.replay()
}

func TestSealAllowsMaintenance(t *testing.T) {
	e := newSealEnv(t)
	before := e.tree(e.top)
	e.seal(e.top)
	b := e.blob("a", e.set(1, 2), 4)
	crc := crc32.Checksum([]byte("data"), crc32.MakeTable(crc32.Castagnoli))
	e.must("a", Relocate{Blobs: []NewBlob{b}, Moves: []Move{{Ino: e.file, Len: 4, CRC: crc, NewBlob: b.ID}}})
	if _, ok := e.view.Blob(b.ID); !ok {
		t.Error("the file was not packed")
	}
	e.must("a", Clone{Src: e.file, Dst: e.outside})
	e.must("a", Lock{Ino: e.file, Owner: LockOwner{1}, Client: 1, End: 9})
	for name, was := range before {
		e.must("", SetClass{Ino: was.Ino, Class: cluster.Class{Copies: 3}})
		if a, _ := e.view.Inode(was.Ino); a.Change != was.Change || a.Class.Copies != 3 {
			t.Errorf("%q = %+v, want 3 copies and change %d", name, a, was.Change)
		}
	}
	e.check()
}

func TestSealWaitsForWriters(t *testing.T) {
	e := newSealEnv(t)
	e.must("a", PutState{Ino: e.file, State: State{Other: StateID{1}, Client: 1, Access: ShareWrite}})
	id := e.begin(e.top)
	if s := e.advance(id, SealMarking); s.Obstacle != "sub/file" {
		t.Fatalf("obstacle = %q, want sub/file", s.Obstacle)
	}
	e.fails(ConfirmSeal{ID: id, State: SealFlushing}, cluster.ECONFLICT)
	e.releaseClient(1, 0)
	e.advance(id, SealFlushing)
	b := e.open("b", "n2")
	e.must("a", ConfirmSeal{ID: id, State: SealFlushing})
	e.advance(id, SealFlushing)
	e.must("b", writeData(e.file))
	e.must("b", ConfirmSeal{ID: id, State: SealFlushing})
	e.advance(id, Sealed)

	e.fails(FinishUnseal{ID: id}, cluster.ECONFLICT)
	e.must("", BeginUnseal{ID: id})
	e.fails(BeginSeal{Dir: e.top}, cluster.ECONFLICT)
	e.must("a", ConfirmSeal{ID: id, State: Unsealing})
	e.fails(FinishUnseal{ID: id}, cluster.ECONFLICT)
	e.must("", &fsm.FenceWriter{Writer: b.id})
	e.fails(FinishUnseal{ID: id}, cluster.ECONFLICT) // the proposer has not seen the fence
	e.must("a", FinishUnseal{ID: id, Fenced: 1})
}

func TestSealOverlap(t *testing.T) {
	e := newSealEnv(t)
	other := e.add(cluster.RootIno, "other", cluster.TypeDirectory)
	e.must("", Link{Ino: e.file, Dir: other, Name: "shared"})
	e.seal(e.top)
	e.must("", BeginSeal{Dir: e.top})
	e.fails(BeginSeal{Dir: e.sub}, cluster.ECONFLICT)
	e.fails(BeginSeal{Dir: cluster.RootIno}, cluster.ECONFLICT)
	e.fails(BeginSeal{Dir: e.outside}, cluster.ENOTDIR)
	e.advance(e.begin(other), SealOverlaps)
	e.add(other, "after a failure", cluster.TypeRegular)
	e.must("", BeginUnseal{ID: e.begin(other)})
	e.add(other, "after a cancellation", cluster.TypeRegular)
	e.fails(writeData(e.file), cluster.EROFS)
	if got := e.view.Seals(); len(got) != 1 {
		t.Errorf("seals = %+v, want one", got)
	}
	e.check()
}

// Random changes run between the steps of a walk. In the model, an inode never changes
// once it is marked, and in the end exactly the inodes in the tree are marked.
func TestSealModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	e := newSealEnv(t)
	dirs := []cluster.Ino{e.top, e.sub, e.add(cluster.RootIno, "other", cluster.TypeDirectory)}
	dir := func() cluster.Ino { return dirs[rng.IntN(len(dirs))] }
	for i := range 40 {
		dirs = append(dirs, e.add(dirs[rng.IntN(min(len(dirs), 2+i))], fmt.Sprint("d", i), cluster.TypeDirectory))
	}
	for i := range 3 * sealStep {
		e.add(dir(), fmt.Sprint("f", i), cluster.TypeRegular)
	}
	marked := map[cluster.Ino]cluster.Attr{}
	id, steps, refused := e.begin(e.top), 0, 0
	for ; sealState(e.view, id) == SealMarking; steps++ {
		for range 100 {
			from, name := dir(), fmt.Sprint(e.index)
			var d Dirent
			e.view.ReadDir(from, 0, func(x *Dirent) bool { d = *x; return rng.IntN(8) > 0 })
			_, err := e.apply("a", []fsm.Body{
				Rename{FromDir: from, FromName: d.Name, ToDir: dir(), ToName: name},
				Link{Ino: d.Ino, Dir: dir(), Name: name},
				Remove{Dir: from, Name: d.Name},
				Create{Dir: from, Name: name, Type: cluster.TypeDirectory, Gen: 1},
			}[rng.IntN(4)])
			if errors.Is(err, cluster.EROFS) {
				refused++
			}
		}
		for ino, want := range marked {
			if got, _ := e.view.Inode(ino); got != want {
				t.Fatalf("marked inode = %+v, want %+v", got, want)
			}
		}
		e.must("a", AdvanceSeal{ID: id})
		for _, a := range e.tree(cluster.RootIno) {
			if a.Seal == id {
				marked[a.Ino] = a
			}
		}
	}
	inTree := map[cluster.Ino]cluster.Attr{}
	for _, a := range e.tree(e.top) {
		inTree[a.Ino] = a
	}
	if !maps.Equal(marked, inTree) || steps < 2 || refused == 0 {
		t.Errorf("marked %d of %d inodes in %d steps with %d refusals; want all, in several steps, with some", len(marked), len(inTree), steps, refused)
	}
	e.check()
}

func TestCheckSeals(t *testing.T) {
	e := newSealEnv(t)
	id := e.seal(e.top)
	sub, _ := loadInode(e.view, e.sub)
	sub.Seal = 0
	e.corrupt(raw{string(appendInodeKey(nil, e.sub)): appendInode(nil, &sub), string(sealKey(id + 1)): {9}})
	e.must("a", PutStates{Files: []FileStates{{Ino: e.file, States: []State{{Other: StateID{1}, Client: 1, Access: ShareWrite}}}}})
	got := strings.Join(e.problems(), "\n")
	for _, want := range []string{"is damaged", "records 3 inodes, but marks 2", "not sealed with it", "writes or denies"} {
		if !strings.Contains(got, want) {
			t.Errorf("problems lack %q:\n%s", want, got)
		}
	}
}
