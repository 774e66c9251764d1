package pack_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/erasure"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs/packing"
)

// All data of a race lies in raceSpan bytes around the border of two windows.
const raceSpan = 256 << 10

var raceCode = cluster.Code{K: 2, M: 1}

// A race changes a volume before each call of a packer, and keeps a model of the contents.
type race struct {
	*aging
	packing.View
	base      uint64 // the offset of the span
	inos      []cluster.Ino
	model     map[cluster.Ino][]byte
	snapshots map[volume.SnapshotID]map[cluster.Ino][]byte
	codedSet  volume.ReplicaSet
	shards    map[cluster.BlobID][][]byte // by stored id, without the first shard
	calm      bool                        // nothing disturbs the packer
	decoded   int                         // reads of coded blobs by the packer
}

func newRace(t *testing.T, seed uint64) *race {
	r := &race{
		aging: newAging(t), model: map[cluster.Ino][]byte{}, shards: map[cluster.BlobID][][]byte{},
		snapshots: map[volume.SnapshotID]map[cluster.Ino][]byte{},
	}
	r.View, r.rng = packing.View{View: r.view}, rand.New(rand.NewPCG(seed, 0))
	r.base = (1+seed%2*4)*volume.WindowSize - raceSpan/2 // large files keep their stripes apart
	r.windows = seed%3 != 0
	set := volume.ReplicaSet{Members: []cluster.StoreID{1, 2, 3}, Copies: 1, Code: raceCode}
	put, err := volume.DecodePutReplicaSetResult(r.must(volume.PutReplicaSet{Set: set}))
	if err != nil {
		t.Fatal(err)
	}
	r.codedSet = put.Set
	for i := range 3 {
		ino := r.create(fmt.Sprint(i))
		delete(r.files, ino)
		r.must(volume.SetClass{Ino: ino, Class: cluster.Class{Copies: 2, Code: raceCode}})
		r.inos = append(r.inos, ino)
		r.model[ino] = make([]byte, raceSpan)
		r.overwrite(ino, 0, raceSpan)
	}
	r.p = r.newPacker()
	return r
}

func (r *race) newPacker() *pack.Packer {
	return pack.New(pack.Config{Volume: r, Mover: r, Min: 20_000, MaxInline: 200_000, Wait: pace.New(0).Wait, Lead: func() bool { return true }})
}

func (r *race) overwrite(ino cluster.Ino, off, n uint64) {
	p := r.model[ino][off : off+n]
	for i := range p {
		p[i] = byte(r.rng.Uint32())
	}
	c := volume.CommitExtents{Ino: ino, MarkWindows: r.windows}
	x := volume.NewExtent{Off: r.base + off, Len: uint32(n), Bytes: p}
	if n > cluster.MaxInline || r.rng.IntN(8) == 0 {
		b := r.blob(p)
		c.Blobs, x.Blob, x.Bytes = []volume.NewBlob{b}, b.ID, nil
	}
	c.Extents = []volume.NewExtent{x}
	r.must(c)
}

// change makes one random change to the volume and the model.
func (r *race) change() {
	ino, other := r.inos[r.rng.IntN(len(r.inos))], r.inos[r.rng.IntN(len(r.inos))]
	n := []uint64{1, 700, page, page, cluster.MaxInline, 50_000}[r.rng.IntN(6)]
	off := r.rng.Uint64N(raceSpan - n)
	switch r.rng.IntN(20) {
	case 0, 1:
		if from := r.rng.Uint64N(raceSpan - n); other != ino {
			r.must(volume.Clone{Src: other, SrcOff: r.base + from, Dst: ino, DstOff: r.base + off, Len: n})
			copy(r.model[ino][off:off+n], r.model[other][from:])
		}
	case 2:
		r.must(volume.Punch{Ino: ino, Off: r.base + off, Len: n})
		clear(r.model[ino][off : off+n])
	case 3:
		for _, size := range []uint64{raceSpan - n, raceSpan} {
			r.must(volume.SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: r.base + size}})
		}
		clear(r.model[ino][raceSpan-n:])
	case 4:
		files := map[cluster.Ino][]byte{}
		for ino, p := range r.model {
			files[ino] = bytes.Clone(p)
		}
		r.snapshots[r.snapshot()] = files
	case 5, 6:
		if ids := slices.Sorted(maps.Keys(r.snapshots)); len(ids) > 0 {
			id := ids[r.rng.IntN(len(ids))]
			r.compareSnapshot(id)
			r.must(volume.Clone{Snapshot: id, Src: other, SrcOff: r.base + off, Dst: ino, DstOff: r.base + off, Len: n})
			copy(r.model[ino][off:off+n], r.snapshots[id][other][off:])
			r.dropSnapshot(id)
			delete(r.snapshots, id)
		}
	case 7, 8:
		var id cluster.BlobID
		r.view.Extents(ino, r.base+off, r.base+off+1, func(e *volume.Extent) bool {
			id = e.Blob
			return false
		})
		r.encode(id)
	default:
		r.overwrite(ino, off, n)
	}
}

// encode replaces the copies of a blob with shards, and loses the first shard.
func (r *race) encode(id cluster.BlobID) {
	p, ok := r.blobs[id]
	if !ok {
		return
	}
	coded, err := erasure.Encode(raceCode, [][]byte{p}, checksum.Sums{}.Append(p))
	if err != nil {
		r.t.Fatalf("%v", err)
	}
	defer coded.Release()
	to := r.blob(p)
	to.Set, to.Epoch = r.codedSet.ID, r.codedSet.Epoch
	r.shards[to.ID] = [][]byte{nil, bytes.Join(coded.Shards[1].Data, nil), bytes.Join(coded.Shards[2].Data, nil)}
	r.must(volume.Recode{Blob: id, From: id, To: to})
	delete(r.blobs, id)
	delete(r.blobs, to.ID)
}

// load reads from a blob. As after the quickest garbage collection, an unreferenced blob is gone.
func (r *race) load(id cluster.BlobID, off uint32, dst []byte) error {
	b, ok := r.view.Blob(id)
	if !ok {
		return cluster.ENOBLOB
	}
	p := r.blobs[id]
	if b.Kind == volume.Coded {
		shards := slices.Clone(r.shards[b.Stored])
		p = make([]byte, len(shards[1]), 2*len(shards[1]))
		if err := erasure.Reconstruct(raceCode, shards, [][]byte{p, nil, nil}); err != nil {
			return err
		}
		p = append(p, shards[1]...)
	}
	copy(dst, p[off:int(off)+len(dst):b.Len])
	return nil
}

func (r *race) compare(view volume.View, files map[cluster.Ino][]byte) {
	for ino, want := range files {
		got := make([]byte, raceSpan)
		view.Extents(ino, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
			dst := got[e.Off-r.base : e.End()-r.base]
			if e.Blob == 0 {
				copy(dst, e.Bytes)
			} else if err := r.load(e.Blob, e.BlobOff, dst); err != nil {
				r.t.Fatalf("inode %d at %d: %v", ino, e.Off, err)
			}
			return true
		})
		if !bytes.Equal(got, want) {
			r.t.Fatalf("inode %d differs from the model", ino)
		}
	}
}

func (r *race) compareSnapshot(id volume.SnapshotID) {
	view, err := r.view.At(id)
	if err != nil {
		r.t.Fatalf("%v", err)
	}
	r.compare(view.View, r.snapshots[id])
}

// disturb sometimes changes the volume, lets another packer overtake this one, or returns an error.
func (r *race) disturb() error {
	switch n := r.rng.IntN(60); {
	case r.calm:
	case n == 0:
		return cluster.EAGAIN
	case n == 1:
		r.calm = true
		defer func() { r.calm = false }()
		return r.newPacker().Pack(context.Background(), r.now.Add(time.Hour))
	case n < 20:
		r.change()
	}
	return nil
}

func (r *race) Extents(ino cluster.Ino, off uint64, fn func(*pack.Extent) bool) {
	_ = r.disturb() // reading the metadata cannot fail
	r.View.Extents(ino, off, fn)
}

func (r *race) Read(_ context.Context, id cluster.BlobID, off uint32, dst []byte) error {
	if err := r.disturb(); err != nil {
		return err
	}
	if b, _ := r.Blob(id); b.Coded {
		r.decoded++
	}
	return r.load(id, off, dst)
}

func (r *race) Relocate(ctx context.Context, blobs []pack.Placed, moves []pack.Move, done []pack.Mark) (int, error) {
	if !r.calm && len(moves) > 0 && r.rng.IntN(3) == 0 {
		m := moves[r.rng.IntN(len(moves))]
		r.overwrite(m.Ino, m.Off-r.base, uint64(m.Len))
	}
	for range 3 {
		if err := r.disturb(); err != nil {
			return 0, err
		}
	}
	did, err := r.world.Relocate(ctx, blobs, moves, done)
	if err != nil {
		r.t.Fatalf("the volume has refused the moves: %v", err)
	}
	return did, r.disturb() // the reply can be lost
}

// TestPackingRaces packs while files are written, cut, cloned, snapshotted and encoded, and in
// some runs while the volume begins to mark windows. Files and snapshots must always equal the
// model, and packing must come to an end afterwards.
func TestPackingRaces(t *testing.T) {
	var joined, compacted, skipped, decoded uint64
	first := testtier.Seed(t)
	for i := range testtier.Pick[uint64](6, 600) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			r := newRace(t, first+i)
			for round := range 25 {
				r.windows = r.windows || round == 10
				for range r.rng.IntN(20) {
					r.change()
				}
				r.now = r.now.Add(time.Second << r.rng.IntN(13))
				_ = r.p.Pack(t.Context(), r.now) // disturb causes errors
				_ = r.p.Compact(t.Context(), r.now)
				r.compare(r.view, r.model)
				r.check()
			}
			c := r.p.Counters()
			joined += c.Joined
			compacted += c.Compacted
			skipped += c.LeftOut
			decoded += uint64(r.decoded)

			r.calm = true
			for _, id := range slices.Sorted(maps.Keys(r.snapshots)) {
				r.compareSnapshot(id)
				r.dropSnapshot(id)
			}
			for range 3 {
				r.wait(48 * time.Hour)
			}
			before := r.index
			r.wait(48 * time.Hour)
			marks := r.marked(pack.Files) + r.marked(pack.Written)
			if r.index != before || marks > 0 || r.thin() > 0 {
				t.Errorf("at the end: %d further commands, %d marks, %d underused blobs", r.index-before, marks, r.thin())
			}
			r.compare(r.view, r.model)
			r.check()
		})
	}
	if min(joined, compacted, skipped, decoded) == 0 {
		t.Errorf("joined %d and compacted %d bytes, skipped %d moves and decoded %d blobs; want some of each", joined, compacted, skipped, decoded)
	}
}
