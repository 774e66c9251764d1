package placement

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	_ "github.com/hawserfs/hawser/internal/testutil/fixedseed"
)

var code42 = cluster.Code{K: 4, M: 2}

func codedSet(id cluster.ReplicaSetID, code cluster.Code, members ...cluster.StoreID) SetInfo {
	return SetInfo{ID: id, Epoch: 10 + uint32(id), Copies: 1, Code: code, Members: members}
}

func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i>>12 + i*7 + i>>3)
	}
	return b
}

func (w *world) putCoded(t *testing.T, p *Placement, code cluster.Code, data []byte) (Coded, []cluster.BlobID) {
	t.Helper()
	half := len(data) / 3
	pl, abandoned, err := p.Place(bg, 1, Options{Code: code}, w.alloc, [][]byte{data[:half], data[half:]})
	if err != nil {
		t.Fatal(err)
	}
	if pl.Len != uint32(len(data)) || pl.CRC != checksum.Sum(data) {
		t.Fatalf("placed %+v", pl)
	}
	return Coded{Blob: pl.Blob, Len: pl.Len, Code: code, Members: w.set(pl.Set).Members}, abandoned
}

// gets counts the bytes that are read of stores.
type gets struct {
	*world
	mu    sync.Mutex
	bytes map[cluster.StoreID]uint32
}

func (g *gets) Get(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, off, n uint32) (*blob.Buf, error) {
	g.mu.Lock()
	g.bytes[id] += n
	g.mu.Unlock()
	return g.world.Get(ctx, addr, id, k, off, n)
}

func (g *gets) GetInto(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, off uint32, dst []byte) error {
	g.mu.Lock()
	g.bytes[id] += uint32(len(dst))
	g.mu.Unlock()
	return g.world.GetInto(ctx, addr, id, k, off, dst)
}

// TestCodedReads: any range is read right, with any losses that the code makes
// up for; and with none lost, only from the shards that have it.
func TestCodedReads(t *testing.T) {
	w := newWorld(t, 20)
	rapid.Check(t, func(rt *rapid.T) {
		code := cluster.Code{K: rapid.Uint8Range(2, 16).Draw(rt, "k"), M: rapid.Uint8Range(1, 4).Draw(rt, "m")}
		var members []cluster.StoreID
		for i := range code.Shards() {
			members = append(members, cluster.StoreID(i+1))
		}
		w.mu.Lock()
		w.sets = []SetInfo{codedSet(1, code, members...)}
		w.getErr = map[cluster.StoreID]error{}
		w.mu.Unlock()
		data := pattern(rapid.IntRange(1, 150_000).Draw(rt, "len"))
		c, _ := w.putCoded(t, w.place(), code, data)
		off := rapid.IntRange(0, len(data)-1).Draw(rt, "off")
		n := rapid.IntRange(1, len(data)-off).Draw(rt, "n")
		dst := make([]byte, n)
		g := &gets{world: w, bytes: map[cluster.StoreID]uint32{}}
		p := w.placeWith(Config{Client: g, Hedge: time.Hour})
		if err := p.getCoded(bg, 1, c, uint32(off), dst); err != nil || !bytes.Equal(dst, data[off:off+n]) {
			rt.Fatal("wrong bytes", err)
		}
		size := int(code.ShardLen(uint32(len(data))))
		for i, id := range members {
			most := max(0, min(off+n, (i+1)*size)-max(off, i*size))
			if off+n == len(data) && most > 0 {
				most = size // what fills it up is read with it
			}
			if int(g.bytes[id]) > most {
				rt.Fatalf("%d bytes were read of shard %d, which has %d", g.bytes[id], i+1, most)
			}
		}
		lost := rapid.Permutation(members).Draw(rt, "lost")
		fail := rapid.SampledFrom([]error{cluster.ENOBLOB, cluster.ECORRUPT, errors.New("no route")}).Draw(rt, "how")
		w.mu.Lock()
		for _, id := range lost[:code.M] {
			w.getErr[id] = fail
		}
		w.mu.Unlock()
		clear(dst)
		g.bytes = map[cluster.StoreID]uint32{}
		if err := w.placeWith(Config{Client: g, Hedge: time.Hour}).getCoded(bg, 1, c, uint32(off), dst); err != nil || !bytes.Equal(dst, data[off:off+n]) {
			rt.Fatal("wrong bytes after losses", err)
		}
		for id, n := range g.bytes {
			if int(n) > 2*size {
				rt.Fatalf("%d bytes were read of store %d", n, id)
			}
		}
	})
}

func TestCodedErrors(t *testing.T) {
	for _, c := range []struct {
		name  string
		setup func(w *world)
		want  error
	}{
		{"two missing", func(w *world) { w.getErr[1], w.getErr[2] = cluster.ENOBLOB, cluster.ENOBLOB }, nil},
		{"two down", func(w *world) { w.down[1], w.down[2], w.hang[1], w.hang[2] = true, true, true, true }, nil},
		{"two hang", func(w *world) { w.hang[1], w.hang[3] = true, true }, nil},
		{"one hangs, one is damaged", func(w *world) { w.hang[1], w.getErr[6] = true, cluster.ECORRUPT }, nil},
		{"all missing", func(w *world) {
			for id := range cluster.StoreID(6) {
				w.getErr[id+1] = cluster.ENOBLOB
			}
		}, cluster.ENOBLOB},
		{"three missing", func(w *world) {
			w.getErr[1], w.getErr[2], w.getErr[6] = cluster.ENOBLOB, cluster.ENOBLOB, cluster.ENOBLOB
		}, cluster.ENOBLOB},
		{"three damaged", func(w *world) {
			w.getErr[1], w.getErr[2], w.getErr[6] = cluster.ENOBLOB, cluster.ECORRUPT, cluster.ECORRUPT
		}, cluster.EIO},
		{"three unknown", func(w *world) {
			w.getErr[1], w.getErr[2], w.getErr[6] = cluster.ENOBLOB, cluster.ENOBLOB, errors.New("no route")
		}, cluster.EAGAIN},
		{"three hang", func(w *world) { w.hang[1], w.hang[2], w.hang[3] = true, true, true }, cluster.EAGAIN},
	} {
		run(t, c.name, func(t *testing.T) {
			w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
			data := pattern(100_000)
			b, _ := w.putCoded(t, w.place(), code42, data)
			w.hedge = 20 * time.Millisecond
			c.setup(w)
			ctx, cancel := context.WithTimeout(bg, time.Second)
			defer cancel()
			dst := make([]byte, len(data))
			err := w.place().getCoded(ctx, 1, b, 0, dst)
			if !errors.Is(err, c.want) {
				t.Fatalf("%v, want %v", err, c.want)
			}
			if err == nil && !bytes.Equal(dst, data) {
				t.Error("wrong bytes")
			}
			was := bytes.Clone(dst)
			time.Sleep(5 * time.Millisecond)
			if !bytes.Equal(dst, was) {
				t.Error("it is written to afterwards")
			}
		})
	}
	w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
	b, _ := w.putCoded(t, w.place(), code42, pattern(100))
	for _, off := range []uint32{96, 1 << 31, 1<<32 - 1} {
		if err := w.place().getCoded(bg, 1, b, off, make([]byte, 5)); !errors.Is(err, cluster.EINVAL) {
			t.Errorf("at %d: %v", off, err)
		}
	}
	b.Members = b.Members[1:]
	if err := w.place().getCoded(bg, 1, b, 0, make([]byte, 5)); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("too few members: %v", err)
	}
}

// TestSlowShards: shards that come late, or hang, are made of others in time, and
// what comes of them later, or is wrong, is not in what was read. The race detector
// sees writes to the caller's memory after the return.
func TestSlowShards(t *testing.T) {
	w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
	data := pattern(100_000)
	b, _ := w.putCoded(t, w.place(), code42, data)
	w.hedge = time.Millisecond
	check := func(rt *rapid.T) {
		ids := rapid.Permutation([]cluster.StoreID{1, 2, 3, 4, 5, 6}).Draw(rt, "stores")
		slow, hang := rapid.IntRange(0, 4).Draw(rt, "slow"), rapid.IntRange(0, 2).Draw(rt, "hang")
		w.mu.Lock()
		w.hang, w.slow, w.local = map[cluster.StoreID]bool{}, map[cluster.StoreID]time.Duration{}, map[cluster.StoreID]bool{}
		for _, id := range ids[:hang] {
			w.hang[id] = true
		}
		for i, id := range ids[hang : hang+slow] {
			w.slow[id] = time.Duration(i+1) * 2 * time.Millisecond
		}
		w.mu.Unlock()
		off := rapid.IntRange(0, len(data)-1).Draw(rt, "off")
		n := rapid.IntRange(1, len(data)-off).Draw(rt, "n")
		dst := make([]byte, n)
		if err := w.place().getCoded(bg, 1, b, uint32(off), dst); err != nil {
			rt.Fatal(err)
		}
		if !bytes.Equal(dst, data[off:off+n]) {
			rt.Fatal("wrong bytes")
		}
	}
	rapid.Check(t, func(rt *rapid.T) { rapid.SyncTest(rt, check) })
}

// TestPutCoded: each member gets its shard under its number; where one fails or
// hangs, all go to another set under another id; and the data is given back when
// nothing refers to it any more.
func TestPutCoded(t *testing.T) {
	one, two := codedSet(1, code42, 1, 2, 3, 4, 5, 6), codedSet(2, code42, 7, 8, 9, 10, 11, 12)
	for _, c := range []struct {
		name      string
		setup     func(w *world)
		abandoned int
	}{
		{"all well", func(w *world) { w.sets = w.sets[1:] }, 0},
		{"one is down", func(w *world) { w.down[3] = true }, 0},
		{"one fails", func(w *world) { w.local[1], w.putErr[6] = true, cluster.EDISK }, 1},
		{"one hangs", func(w *world) { w.local[1], w.hang[6], w.hedge = true, true, 20*time.Millisecond }, 1},
	} {
		run(t, c.name, func(t *testing.T) {
			w := newWorld(t, 12, one, two)
			c.setup(w)
			data := pattern(70_000)
			b, abandoned := w.putCoded(t, w.place(), code42, data)
			if len(abandoned) != c.abandoned || b.Members[0] != 7 {
				t.Fatalf("on %v, abandoned %v", b.Members, abandoned)
			}
			for i, id := range b.Members {
				info, err := w.Stat(bg, "", id, cluster.BlobKey{Group: 1, Blob: b.Blob, Shard: uint8(i + 1)})
				if err != nil || info.Len != code42.ShardLen(70_000) || info.Meta != (segment.Meta{Set: 2, Epoch: 12}) {
					t.Errorf("shard %d: %+v, %v", i+1, info, err)
				}
			}
		})
	}
	w := newWorld(t, 12, one, set(3, 3, 7, 8, 9))
	w.down[2] = true
	_, ids, err := w.place().Place(bg, 1, Options{Code: code42}, w.alloc, [][]byte{pattern(70_000)})
	if !errors.Is(err, cluster.EAGAIN) || len(ids) != 0 {
		t.Errorf("no set to write to: %v, %v", err, ids)
	}
	if _, _, err := w.place().Place(bg, 1, Options{Code: code42}, w.alloc, nil); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("no data: %v", err)
	}
}

// TestPutCodedGivesUp: where a store hangs that all sets have, copies can be put
// a second later, and at once as long as it is suspect.
func TestPutCodedGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6), codedSet(2, code42, 6, 5, 4, 3, 2, 1))
		w.hang[6], w.hedge = true, 20*time.Millisecond
		p := w.place()
		for i, limit := range []time.Duration{time.Second, 0} {
			began := time.Now()
			_, ids, err := p.Place(bg, 1, Options{Code: code42}, w.alloc, [][]byte{pattern(70_000)})
			if took := time.Since(began); !errors.Is(err, cluster.EAGAIN) || took > limit || (i == 0) != (len(ids) > 0) {
				t.Errorf("attempt %d: %v after %v, abandoned %v", i, err, took, ids)
			}
		}
	})
}
