package placement

import (
	"bytes"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRebuild: each shard can be made of the others, where as many are lost as
// the code makes up for, and its member is not asked.
func TestRebuild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, n := range []int{1, 5000, 70_000, 300_000} {
			w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
			b, _ := w.putCoded(t, w.place(), code42, pattern(n))
			crc := checksum.Sum(pattern(n))
			size := code42.ShardLen(uint32(n))
			for i, id := range b.Members {
				buf, err := w.Get(bg, "", id, cluster.BlobKey{Group: 1, Blob: b.Blob, Shard: uint8(i + 1)}, 0, size)
				if err != nil {
					t.Fatal(err)
				}
				w.getErr = map[cluster.StoreID]error{b.Members[(i+2)%6]: cluster.ECORRUPT}
				g := &gets{world: w, bytes: map[cluster.StoreID]uint32{}}
				dst := make([]byte, size)
				if err := w.placeWith(Config{Client: g, Hedge: time.Minute}).Rebuild(bg, 1, b, crc, i, dst); err != nil || !bytes.Equal(dst, buf.Bytes) {
					t.Errorf("%d bytes, shard %d: wrong, %v", n, i+1, err)
				}
				if g.bytes[id] != 0 {
					t.Errorf("shard %d was read of its own member", i+1)
				}
				buf.Release()
				w.getErr = map[cluster.StoreID]error{}
			}
			p := w.place()
			w.getErr = map[cluster.StoreID]error{1: cluster.ENOBLOB, 2: cluster.ENOBLOB}
			if err := p.Rebuild(bg, 1, b, crc, 5, make([]byte, size)); !errors.Is(err, cluster.ENOBLOB) {
				t.Errorf("two others are missing, too: %v", err)
			}
			w.getErr = map[cluster.StoreID]error{}
			w.hang[1] = true
			w.hedge = 20 * time.Millisecond
			if err := w.place().Rebuild(bg, 1, b, crc, 5, make([]byte, size)); err != nil {
				t.Errorf("one hangs: %v", err)
			}
			for _, i := range []int{-1, 6} {
				if err := p.Rebuild(bg, 1, b, crc, i, make([]byte, size)); !errors.Is(err, cluster.EINVAL) {
					t.Errorf("shard %d: %v", i+1, err)
				}
			}
			if err := p.Rebuild(bg, 1, b, crc, 0, make([]byte, size-1)); !errors.Is(err, cluster.EINVAL) {
				t.Errorf("no room: %v", err)
			}
		}
	})
}

// shardAt returns a shard as its member has it.
func (w *world) shardAt(t *testing.T, b Coded, i int) []byte {
	t.Helper()
	buf, err := w.Client.Get(bg, "", b.Members[i], cluster.BlobKey{Group: 1, Blob: b.Blob, Shard: uint8(i + 1)}, 0, b.Code.ShardLen(b.Len))
	if err != nil {
		t.Fatal(err)
	}
	defer buf.Release()
	return bytes.Clone(buf.Bytes)
}

// spoil gives a member a shard of another content, with the right checksums of that:
// what a writer with bad memory may have left.
func (w *world) spoil(t *testing.T, b Coded, i, at int) {
	t.Helper()
	p := w.shardAt(t, b, i)
	p[at] ^= 1
	key := cluster.BlobKey{Group: 1, Blob: b.Blob, Shard: uint8(i + 1)}
	if err := w.Client.Delete(bg, "", b.Members[i], 1, []cluster.BlobKey{key}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Client.Put(bg, "", b.Members[i], key, blob.PutOptions{Meta: segment.Meta{Set: 1, Epoch: 11}}, checksum.Sums(nil).Append(p), [][]byte{p}); err != nil {
		t.Fatal(err)
	}
}

// TestRebuildVerified: a shard that is wrong in spite of its checksums does not make
// another one wrong: others take its place, and where there are none the shard is not
// made at all.
func TestRebuildVerified(t *testing.T) {
	testtier.Mutation(t)
	const n = 100_000 // the last data shard is filled up
	size := int(code42.ShardLen(n))
	for _, bad := range []int{0, 3, 5} { // a data shard, the last one, parity
		for _, lost := range []int{1, 4} {
			w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
			b, _ := w.putCoded(t, w.place(), code42, pattern(n))
			crc, want, dst := checksum.Sum(pattern(n)), w.shardAt(t, b, lost), make([]byte, size)
			w.spoil(t, b, bad, size-1) // of the last data shard, in what fills it up
			if err := w.place().Rebuild(bg, 1, b, crc, lost, dst); err != nil || !bytes.Equal(dst, want) {
				t.Errorf("shard %d of others, of which %d is wrong: %v", lost+1, bad+1, err)
			}
			more := (bad + 1) % 6
			if more == lost {
				more = (more + 1) % 6
			}
			w.getErr[b.Members[more]] = cluster.ENOBLOB
			if err := w.place().Rebuild(bg, 1, b, crc, lost, dst); !errors.Is(err, cluster.ECORRUPT) {
				t.Errorf("shard %d of four, of which %d is wrong: %v", lost+1, bad+1, err)
			}
		}
	}
	// The test would notice.
	mutation.Break(mutation.RebuildVerifies)
	defer mutation.Restore()
	w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
	b, _ := w.putCoded(t, w.place(), code42, pattern(n))
	want, dst := w.shardAt(t, b, 5), make([]byte, size)
	w.spoil(t, b, 0, 7)
	w.getErr[b.Members[4]] = cluster.ENOBLOB
	if err := w.place().Rebuild(bg, 1, b, checksum.Sum(pattern(n)), 5, dst); err != nil || bytes.Equal(dst, want) {
		t.Errorf("with the rule off: %v, and the shard is right: %v", err, bytes.Equal(dst, want))
	}
}

// TestShard: a shard is copied from its member where that has it right, else it is
// made; both are paid for before.
func TestShard(t *testing.T) {
	const n = 100_000
	size := int(code42.ShardLen(n))
	for name, tc := range map[string]struct {
		setup func(w *world, b *Coded)
		read  map[cluster.StoreID]uint32
		paid  int
	}{
		"its member has it":      {func(*world, *Coded) {}, map[cluster.StoreID]uint32{2: uint32(size)}, size},
		"it is damaged there":    {func(w *world, _ *Coded) { w.getErr[2] = cluster.ECORRUPT }, map[cluster.StoreID]uint32{1: uint32(size), 2: uint32(size), 3: uint32(size), 4: uint32(size), 5: uint32(size)}, 5 * size},
		"its member is down":     {func(w *world, _ *Coded) { w.down[2] = true }, map[cluster.StoreID]uint32{1: uint32(size), 3: uint32(size), 4: uint32(size), 5: uint32(size)}, 4 * size},
		"nobody is to be asked":  {func(_ *world, b *Coded) { b.Members[1] = 0 }, map[cluster.StoreID]uint32{1: uint32(size), 3: uint32(size), 4: uint32(size), 5: uint32(size)}, 4 * size},
		"nor one of the others":  {func(_ *world, b *Coded) { b.Members[1], b.Members[0] = 0, 0 }, map[cluster.StoreID]uint32{3: uint32(size), 4: uint32(size), 5: uint32(size), 6: uint32(size)}, 4 * size},
		"it was moved elsewhere": {func(w *world, b *Coded) { w.move(b, 1, 7); b.Members[1] = 7 }, map[cluster.StoreID]uint32{7: uint32(size)}, size},
	} {
		run(t, name, func(t *testing.T) {
			w := newWorld(t, 7, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
			b, _ := w.putCoded(t, w.place(), code42, pattern(n))
			b.Members = append([]cluster.StoreID(nil), b.Members...)
			want, dst := w.shardAt(t, b, 1), make([]byte, size)
			tc.setup(w, &b)
			g := &gets{world: w, bytes: map[cluster.StoreID]uint32{}}
			paid := 0
			pay := func(n int) error {
				if paid += n; paid == n && len(g.bytes) > 0 {
					t.Error("something was read before it was paid for")
				}
				return nil
			}
			p := w.placeWith(Config{Client: g, Hedge: time.Minute})
			if err := p.Shard(bg, 1, b, checksum.Sum(pattern(n)), 1, dst, pay); err != nil || !bytes.Equal(dst, want) {
				t.Fatal("wrong", err)
			}
			if !maps.Equal(g.bytes, tc.read) || paid != tc.paid {
				t.Errorf("read %v, paid %d; want %v and %d", g.bytes, paid, tc.read, tc.paid)
			}
			stop := errors.New("no more")
			if err := p.Shard(bg, 1, b, checksum.Sum(pattern(n)), 1, dst, func(int) error { return stop }); !errors.Is(err, stop) {
				t.Errorf("what can't be paid for was read: %v", err)
			}
		})
	}
}

// TestShardOfFailedStore loses two shards, and has a third on a store that is down but answers. That shard cannot
// be rebuilt, and must be copied.
func TestShardOfFailedStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 100_000
		w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
		b, _ := w.putCoded(t, w.place(), code42, pattern(n))
		want, dst := w.shardAt(t, b, 1), make([]byte, code42.ShardLen(n))
		w.getErr = map[cluster.StoreID]error{3: cluster.EDISK, 4: cluster.EDISK}
		p := w.placeWith(Config{Map: downMap{w, 2}, Client: w, Hedge: time.Minute})
		if err := p.Shard(bg, 1, b, checksum.Sum(pattern(n)), 1, dst, func(int) error { return nil }); err != nil || !bytes.Equal(dst, want) {
			t.Errorf("the shard is wrong, or the error is %v", err)
		}
	})
}

// A downMap says that one store is down, without keeping it from answering.
type downMap struct {
	Map
	down cluster.StoreID
}

func (m downMap) Addr(id cluster.StoreID) (string, bool) {
	addr, up := m.Map.Addr(id)
	return addr, up && id != m.down
}

// move gives a store a member's shard, which that has no more then.
func (w *world) move(b *Coded, i int, to cluster.StoreID) {
	key := cluster.BlobKey{Group: 1, Blob: b.Blob, Shard: uint8(i + 1)}
	buf, err := w.Client.Get(bg, "", b.Members[i], key, 0, b.Code.ShardLen(b.Len))
	if err != nil {
		panic(err)
	}
	defer buf.Release()
	if _, err := w.Client.Put(bg, "", to, key, blob.PutOptions{Meta: segment.Meta{Set: 1, Epoch: 12}}, checksum.Sums(nil).Append(buf.Bytes), [][]byte{buf.Bytes}); err != nil {
		panic(err)
	}
	if err := w.Client.Delete(bg, "", b.Members[i], 1, []cluster.BlobKey{key}); err != nil {
		panic(err)
	}
}

// TestReadWithoutGivenUpStores checks that a read waits for a silent store, unless the store is
// given up and out of service.
func TestReadWithoutGivenUpStores(t *testing.T) {
	for name, x := range map[string]struct {
		givenUp, open bool
		answer, want  error
	}{
		"failed":             {answer: cluster.EDISK, want: cluster.EAGAIN},
		"removed":            {givenUp: true, answer: cluster.EAGAIN, want: cluster.EIO},
		"removed and failed": {givenUp: true, open: true, answer: cluster.EDISK, want: cluster.EIO},
		"removed and busy":   {givenUp: true, open: true, answer: cluster.EAGAIN, want: cluster.EAGAIN},
	} {
		w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
		p := w.place()
		coded, _ := w.putCoded(t, p, code42, pattern(100_000))
		monitorOf(p).adjust = func(id cluster.StoreID, s *Status) { s.GivenUp, s.Readable = id == 1 && x.givenUp, x.open }
		w.getErr[1], w.getErr[2], w.getErr[3] = x.answer, cluster.ECORRUPT, cluster.ECORRUPT
		for _, c := range []Coded{coded, {Blob: coded.Blob, Members: coded.Members[:2]}} {
			if err := p.Fill(bg, 1, c, 0, make([]byte, 100)); !errors.Is(err, x.want) {
				t.Errorf("%s, code %v: got %v, want %v", name, c.Code, err, x.want)
			}
		}
	}
}
