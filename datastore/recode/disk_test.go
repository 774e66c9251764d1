package recode

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// place says which disks a blob is on.
func (t *tree) place(b cluster.BlobID, disk cluster.DiskClass) {
	x := t.forms[b]
	x.Disk = disk
	t.forms[b] = x
}

// TestConvertDisks: a conversion moves what is below the directory to disks of its
// class, what is shared only where no other file has it where it is.
func TestConvertDisks(t *testing.T) {
	ssd, hdd := cluster.Class{Copies: 3, Disk: cluster.SSD}, cluster.Class{Copies: 3, Disk: cluster.HDD}
	w := newTree()
	dir, other := w.make(1, cluster.TypeDirectory), w.make(1, cluster.TypeDirectory)
	w.classes[dir], w.classes[other] = ssd, ssd
	f, g := w.make(dir, cluster.TypeRegular), w.make(other, cluster.TypeRegular)
	plain := w.make(1, cluster.TypeRegular)
	own, shared, free, cold := w.data(1, f), w.data(2, f, g), w.data(3, f, plain), w.data(4, f)
	for _, b := range []cluster.BlobID{own, shared, free} {
		w.place(b, cluster.SSD)
	}
	cv := Conversion{Dir: dir, Copies: 3, Disk: cluster.HDD, Begun: hour}
	x, _ := w.end(t, cv)
	if w.classes[f] != hdd || w.classes[dir] != hdd || w.classes[g] != ssd {
		t.Errorf("classes %+v", w.classes)
	}
	for what, c := range map[string]struct {
		b    cluster.BlobID
		want cluster.DiskClass
	}{
		"of the file alone": {own, cluster.HDD}, "another file has it on ssd": {shared, cluster.SSD},
		"another file does not mind": {free, cluster.HDD}, "on all disks": {cold, cluster.HDD},
	} {
		if got := w.forms[c.b]; got.Disk != c.want || got.Copies != 3 {
			t.Errorf("%s: on %v, %d copies; want %v", what, got.Disk, got.Copies, c.want)
		}
	}
	if p := x.Progress(); p.Blobs != 3 || p.Kept != 1 || p.Errors != 0 {
		t.Errorf("%+v", p)
	}
	// Once the other directory is converted, too, nothing keeps it.
	cv.Dir = other
	w.end(t, cv)
	if got := w.forms[shared].Disk; got != cluster.HDD {
		t.Errorf("then it is on %v", got)
	}
	// And to a code, and to all disks, with the form that the class asks for.
	w.end(t, Conversion{Dir: 1, Copies: 3, Code: code21, Disk: cluster.SSD, Begun: hour})
	for _, b := range []cluster.BlobID{own, shared, free, cold} {
		if got := w.forms[b]; got.Disk != cluster.SSD || got.Code != code21 {
			t.Errorf("%+v", got)
		}
	}
	w.end(t, Conversion{Dir: 1, Copies: 2, Begun: hour})
	for _, b := range []cluster.BlobID{own, shared, free, cold} {
		if got := w.forms[b]; got.Disk != cluster.AnyDisk || !got.Code.IsZero() || got.Copies != 2 {
			t.Errorf("%+v", got)
		}
	}
	if len(w.open) != 0 {
		t.Errorf("not final: %v", w.open)
	}
}

// TestPinned: without the rule, what another file has on ssd goes to hdd.
func TestPinned(t *testing.T) {
	testtier.Mutation(t)
	for _, off := range []mutation.Rule{0, mutation.RecodePinned} {
		mutation.Break(off)
		w := newTree()
		dir, other := w.make(1, cluster.TypeDirectory), w.make(1, cluster.TypeDirectory)
		w.classes[other] = cluster.Class{Copies: 3, Disk: cluster.SSD}
		b := w.data(1, w.make(dir, cluster.TypeRegular), w.make(other, cluster.TypeRegular))
		w.place(b, cluster.SSD)
		w.end(t, Conversion{Dir: dir, Copies: 3, Disk: cluster.HDD})
		if moved := w.forms[b].Disk == cluster.HDD; moved != (off != 0) {
			t.Errorf("rules off %d: moved %v", off, moved)
		}
	}
	mutation.Restore()
}

// TestColdStays: what is coded since it is cold stays on disks of its class, and
// what can't be there as shards stays copies there.
func TestColdStays(t *testing.T) {
	f := newFake()
	b, c := f.add(1, 0), f.add(2, 0)
	f.weigh(b, 3, cluster.Class{Copies: 3, Code: code21, Disk: cluster.HDD})
	f.weigh(c, 3, cluster.Class{Copies: 3, Code: code21, Disk: cluster.HDD})
	for _, id := range []cluster.BlobID{b, c} {
		x := f.forms[id]
		x.Disk = cluster.HDD
		f.forms[id] = x
	}
	f.putErr = []error{nil, cluster.ENOSPC}
	if _, _, err := f.recoder().Step(bg, hour); err == nil {
		t.Error("no error")
	}
	if x, y := f.forms[b], f.forms[c]; x.Disk != cluster.HDD || x.Code != code21 || y.Disk != cluster.HDD || !y.Code.IsZero() {
		t.Errorf("%+v, %+v", x, y)
	}
}
