package recode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/pace"
	_ "github.com/hawserfs/hawser/internal/testutil/fixedseed"
)

// A tree is files of a fake: a directory's entries, and a file's blobs.
type tree struct {
	*fake
	entries map[cluster.Ino][]Entry
	classes map[cluster.Ino]cluster.Class
	blobs   map[cluster.Ino][]cluster.BlobID
	left    int // commands until one fails; < 0: none does
	sets    int
}

var errCut = fmt.Errorf("cut off: %w", cluster.EAGAIN)

func newTree() *tree {
	return &tree{
		fake: newFake(), left: -1, entries: map[cluster.Ino][]Entry{},
		classes: map[cluster.Ino]cluster.Class{1: {Copies: 3}}, blobs: map[cluster.Ino][]cluster.BlobID{},
	}
}

// make makes a file or directory of the class of its directory.
func (t *tree) make(dir cluster.Ino, typ cluster.FileType) cluster.Ino {
	ino := cluster.Ino(len(t.classes) + 1)
	t.entries[dir] = append(t.entries[dir], Entry{Ino: ino, Type: typ, Cookie: uint64(10 + len(t.entries[dir]))})
	t.classes[ino] = t.classes[dir]
	return ino
}

// data adds a blob to files; it has the form of the first one's class, before it
// is cold: copies.
func (t *tree) data(n uint32, files ...cluster.Ino) cluster.BlobID {
	b := t.add(n, 0)
	delete(t.listed, b)
	t.weigh(b, t.classes[files[0]].Copies)
	for _, f := range files {
		t.blobs[f] = append(t.blobs[f], b)
	}
	return b
}

func (t *tree) Entries(dir cluster.Ino, after uint64, n int) (page []Entry) {
	for _, e := range t.entries[dir] {
		if e.Cookie > after && len(page) < n {
			page = append(page, e)
		}
	}
	return page
}

func (t *tree) Class(ino cluster.Ino) (cluster.Class, bool) {
	c, ok := t.classes[ino]
	return c, ok
}

// cut reports whether a command fails.
func (t *tree) cut() bool {
	if t.left == 0 {
		return true
	}
	t.left--
	return false
}

func (t *tree) SetClass(_ context.Context, ino cluster.Ino, c cluster.Class) error {
	if t.cut() {
		return errCut
	}
	if _, ok := t.classes[ino]; !ok {
		return cluster.ESTALE
	}
	t.sets++
	t.classes[ino] = c
	return nil
}

func (t *tree) Blobs(ino cluster.Ino, off uint64, n int) ([]cluster.BlobID, uint64) {
	ids := t.blobs[ino][min(off, uint64(len(t.blobs[ino]))):]
	ids = ids[:min(n, len(ids))]
	return ids, off + uint64(len(ids))
}

func (t *tree) Listed(b cluster.BlobID) (Listed, bool) {
	x, ok := t.listed[b]
	return x, ok
}

// Form says which classes the files of a blob have.
func (t *tree) Form(b cluster.BlobID) (Form, bool) {
	x, ok := t.fake.Form(b)
	x.Classes, x.Known = nil, true
	for ino, ids := range t.blobs {
		if slices.Contains(ids, b) {
			x.Classes = append(x.Classes, t.classes[ino])
		}
	}
	return x, ok
}

func (t *tree) recoder() *Recoder {
	return New(Config{Group: 1, Volume: t, Blobs: t, Batch: 3, Wait: pace.New(0).Wait})
}

// end makes passes until the conversion is done.
func (t *tree) end(tb rapid.TB, c Conversion) (*Converter, int) {
	x := t.recoder().Convert(c, t, nil)
	for n := 1; n < 10; n++ {
		if done, err := x.Pass(bg); err != nil {
			tb.Fatal(err)
		} else if done {
			return x, n
		}
	}
	tb.Fatal("it does not end")
	return nil, 0
}

func (t *tree) want(tb rapid.TB, what string, b cluster.BlobID, code cluster.Code, copies uint8) {
	if x := t.forms[b]; x.Code != code || code.IsZero() && x.Copies != copies {
		tb.Errorf("%s: code %v, copies %d; want %v, %d", what, x.Code, x.Copies, code, copies)
	}
}

// TestConvert: what is below the directory gets the class and the form, what is
// not stays; blobs that are shared with other files are as safe as those ask for.
func TestConvert(t *testing.T) {
	w := newTree()
	in, out := w.make(1, cluster.TypeDirectory), w.make(1, cluster.TypeDirectory)
	sub := w.make(in, cluster.TypeDirectory)
	w.make(in, cluster.TypeSymlink)
	f, deep, clone := w.make(in, cluster.TypeRegular), w.make(sub, cluster.TypeRegular), w.make(out, cluster.TypeRegular)
	mine, shared, below, outside := w.data(1, f), w.data(2, f, clone), w.data(3, deep, f), w.data(4, clone)
	fresh := w.data(5, f)
	w.listed[fresh] = Listed{Blob: fresh, Since: 100, Code: code21}
	small := w.data(6, deep)
	x := w.forms[small]
	x.Len = cluster.MinCoded - 1
	w.bytes[small] = w.bytes[small][:x.Len]
	x.CRC = checksum.Sum(w.bytes[small])
	w.forms[small] = x
	c := Conversion{Dir: in, Copies: 3, Code: code21, Begun: 50}
	conv, passes := w.end(t, c)
	for ino, class := range w.classes {
		if want := map[bool]cluster.Code{true: code21}[slices.Contains([]cluster.Ino{in, sub, f, deep}, ino)]; class.Code != want && w.entries[ino] != nil {
			t.Errorf("inode %d: class %v", ino, class)
		}
	}
	w.want(t, "its own", mine, code21, 0)
	w.want(t, "of two files below it", below, code21, 0)
	w.want(t, "outside", outside, cluster.Code{}, 3)
	w.want(t, "shared with a file outside that asks for three copies", shared, cluster.Code{}, 3)
	w.want(t, "written since", fresh, cluster.Code{}, 3)
	w.want(t, "small", small, cluster.Code{}, 3)
	if p := conv.Progress(); passes != 2 || p.Walked != 2 || p.Files != 2 || p.Blobs != 2 || p.Kept != 1 || p.Errors != 0 {
		t.Errorf("%d passes, %v", passes, p)
	}
	// Back, and to another number of copies.
	w.end(t, Conversion{Dir: in, Copies: 2, Begun: 200})
	w.want(t, "back", mine, cluster.Code{}, 2)
	w.want(t, "back", below, cluster.Code{}, 2)
	w.want(t, "shared", shared, cluster.Code{}, 3)
	w.want(t, "written since", fresh, cluster.Code{}, 2)
	if len(w.listed) != 0 {
		t.Errorf("to be coded, though no class says so: %v", w.listed)
	}
	// Where the other file does with less, the blob follows.
	w.classes[clone] = cluster.Class{Copies: 2}
	w.end(t, c)
	w.want(t, "shared with a file that does with less", shared, code21, 0)
	puts := w.puts
	if _, n := w.end(t, c); n != 1 || w.puts != puts {
		t.Errorf("a conversion of what is converted takes %d passes and %d puts", n, w.puts-puts)
	}
}

// TestConvertStops: it ends when it is told to, and what fails is tried again.
func TestConvertStops(t *testing.T) {
	w := newTree()
	f := w.make(1, cluster.TypeRegular)
	b := w.data(1, f)
	c := Conversion{Dir: 1, Copies: 3, Code: code21}
	over := errors.New("cancelled")
	if _, err := w.recoder().Convert(c, w, func() error { return over }).Pass(bg); !errors.Is(err, over) {
		t.Errorf("%v", err)
	}
	w.want(t, "cancelled", b, cluster.Code{}, 3)
	x := w.recoder().Convert(c, w, nil)
	for i, failed := range []bool{true, true, false, false} {
		w.putErr = nil
		if failed {
			w.putErr = []error{cluster.ENOSPC}
		}
		if done, err := x.Pass(bg); err != nil || done != (i > 1) || x.Progress().Errors != uint64(min(i+1, 2)) {
			t.Errorf("pass %d: %v, %v, %v", i, done, err, x.Progress())
		}
	}
	w.want(t, "tried again", b, code21, 0)
}

// TestConvertAnywhere: interrupted after any command, by whoever goes on with it,
// a conversion ends with what it would have without; and no byte is lost.
func TestConvertAnywhere(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newTree()
		dirs := []cluster.Ino{1}
		var files []cluster.Ino
		for range rapid.IntRange(1, 12).Draw(t, "entries") {
			dir := rapid.SampledFrom(dirs).Draw(t, "dir")
			if rapid.Bool().Draw(t, "file") {
				files = append(files, w.make(dir, cluster.TypeRegular))
			} else {
				dirs = append(dirs, w.make(dir, cluster.TypeDirectory))
			}
		}
		var blobs []cluster.BlobID
		for n := range uint32(len(files)) {
			owners := rapid.SliceOfNDistinct(rapid.SampledFrom(files), 1, 2, rapid.ID[cluster.Ino]).Draw(t, "owners")
			blobs = append(blobs, w.data(n, owners...))
		}
		want := map[cluster.BlobID][]byte{}
		for _, b := range blobs {
			want[b] = slices.Clone(w.bytes[b])
		}
		c := Conversion{Dir: 1, Copies: 3, Code: code21, Begun: 5}
		for cuts := 0; ; cuts++ {
			w.left = -1
			if cuts < 20 {
				w.left = rapid.IntRange(0, 3).Draw(t, "commands")
			}
			w.recodeErr, w.putErr = nil, nil
			if w.left >= 0 {
				w.recodeErr = rapid.SliceOfN(rapid.SampledFrom([]error{nil, cluster.EAGAIN, cluster.ERETRY}), 0, 3).Draw(t, "recodes")
				w.putErr = rapid.SliceOfN(rapid.SampledFrom([]error{nil, cluster.ENOSPC}), 0, 3).Draw(t, "puts")
			}
			done, _ := w.recoder().Convert(c, w, nil).Pass(bg) // of another leader
			for b, p := range want {
				if x := w.forms[b]; !slices.Equal(w.bytes[x.Stored], p) {
					t.Fatalf("blob %v has other bytes", b)
				}
			}
			if done {
				break
			}
			if cuts > 25 {
				t.Fatal("it does not end")
			}
		}
		for _, b := range blobs {
			w.want(t, "in the end", b, code21, 0)
		}
		for ino, class := range w.classes {
			if class.Code != code21 {
				t.Fatalf("inode %d has class %v in the end", ino, class)
			}
		}
	})
}
