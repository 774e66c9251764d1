package volume

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// TestParentIndexUnderChanges changes entries before, during and after the build of the index.
// Check compares the index with the entries.
func TestParentIndexUnderChanges(t *testing.T) {
	w := newMetered(t, indexStep+100)
	dirs := []cluster.Ino{cluster.RootIno, w.fill("a"), w.add(cluster.RootIno, "b", cluster.TypeDirectory)}
	rng := rand.New(rand.NewPCG(1, 0))
	dir, name := func() cluster.Ino { return dirs[rng.IntN(len(dirs))] }, func() string { return fmt.Sprint(rng.IntN(20)) }
	for step := range 3 {
		for range 200 {
			_, _ = w.apply("", []fsm.Body{ // many of them fail
				Create{Dir: dir(), Name: name(), Type: cluster.TypeSymlink, Target: "x", Gen: 1},
				Link{Ino: dirs[1] + cluster.Ino(rng.IntN(20)), Dir: dir(), Name: name()},
				Rename{FromDir: dir(), FromName: name(), ToDir: dir(), ToName: name()},
				Remove{Dir: dir(), Name: name()},
			}[rng.IntN(4)])
		}
		if w.check(); w.view.ParentsIndexed() != (step == 2) {
			t.Fatalf("after %d steps, ParentsIndexed is %t", step, step != 2)
		}
		w.must("", IndexParents{})
	}
}

func TestParentsOfUnlinkedFile(t *testing.T) {
	w := newMetered(t, 0)
	w.must("", IndexParents{})
	outer := w.add(cluster.RootIno, "outer", cluster.TypeDirectory)
	inner := w.add(outer, "inner", cluster.TypeDirectory)
	ino := w.add(outer, "f", cluster.TypeRegular)
	for _, step := range []struct {
		command fsm.Body
		want    []cluster.Ino
	}{
		{Link{Ino: ino, Dir: inner, Name: "f"}, []cluster.Ino{outer, inner}},
		{Remove{Dir: outer, Name: "f"}, []cluster.Ino{inner}},
		{Remove{Dir: inner, Name: "f"}, []cluster.Ino{inner}},
		{Remove{Dir: outer, Name: "inner"}, []cluster.Ino{outer}},
		{ReleaseUnlinked{Inos: []cluster.Ino{ino}}, []cluster.Ino{outer}},
		{Reap{Max: 10}, nil},
	} {
		w.must("a", step.command)
		if got := w.view.Parents(ino); !slices.Equal(got, step.want) {
			t.Fatalf("after %T%+[1]v: got %v, want %v", step.command, got, step.want)
		}
	}
	w.check()
}

// TestNamesOnly begins an index for the access log. It must name files, keep no ancestors and not pass for a whole index
// until that is asked for. From then on it must keep ancestors, whatever the access log asks for.
func TestNamesOnly(t *testing.T) {
	w := newMetered(t, 0)
	dir := w.add(cluster.RootIno, "dir", cluster.TypeDirectory)
	early := w.add(dir, "early", cluster.TypeRegular)
	w.must("", IndexParents{NamesOnly: true})
	late := w.add(dir, "late", cluster.TypeRegular)
	for ino, want := range map[cluster.Ino]string{early: "early", late: "late"} {
		if in, name, _ := w.view.NameOf(ino); in != dir || name != want {
			t.Errorf("inode %d is %q in %d, want %q in %d", ino, name, in, want, dir)
		}
	}
	w.must("a", Remove{Dir: dir, Name: "early"})
	w.check()
	if got := w.view.Parents(early); got != nil || !w.view.NamesIndexed() || w.view.ParentsIndexed() {
		t.Fatalf("got the ancestors %v, NamesIndexed %t and ParentsIndexed %t", got, w.view.NamesIndexed(), w.view.ParentsIndexed())
	}

	w.must("", IndexParents{})
	w.must("", IndexParents{NamesOnly: true})
	w.must("a", Remove{Dir: dir, Name: "late"})
	w.check()
	if got := w.view.Parents(late); !slices.Equal(got, []cluster.Ino{dir}) || !w.view.ParentsIndexed() {
		t.Errorf("got the ancestors %v and ParentsIndexed %t", got, w.view.ParentsIndexed())
	}
}

// A mirror can give the number of a regular file to a file of another type.
func TestParentIndexAfterChangeOfType(t *testing.T) {
	w := newMetered(t, 0)
	j, _ := DecodeJob(w.must("", BeginMirror{Job: PutJob{Job: Job{JobKey: JobKey{Type: "test"}}}}))
	w.must("", IndexParents{})
	rec, _ := loadRecord(w.view.Reader)
	file, entry := UpdateKey{Ino: 2, Kind: UpdateInode}, UpdateKey{Ino: cluster.RootIno, Kind: UpdateEntry, Pos: rec.firstSlot(cluster.RootIno, "f")}
	for i, u := range []Update{
		{UpdateKey: file, Attr: cluster.Attr{Gen: 1, Type: cluster.TypeRegular, Nlink: 1}},
		{UpdateKey: entry, Child: file.Ino, Value: "f"},
		{UpdateKey: entry, Remove: true},
		{UpdateKey: file, Attr: cluster.Attr{Gen: 2, Type: cluster.TypeSymlink, Nlink: 1}, Value: "x"},
		{UpdateKey: file, Remove: true},
	} {
		w.must("a", StageUpdates{Fence: j.Fence(), Updates: []Update{u}})
		w.must("", StepMirror{Fence: j.Fence(), To: MirrorPoint{Number: uint64(i + 1)}})
	}
	if _, ok := w.view.Get(nil, ancestorsKey(file.Ino)); ok {
		t.Error("the index keeps the ancestors of a deleted inode")
	}
}
