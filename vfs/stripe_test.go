package vfs_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs"
)

// striped puts what is of a unit to the unit's set, and everything else to set 1.
type striped struct{ *blobs }

const stripeSets = 5

func setOf(s placement.Stripe) cluster.ReplicaSetID {
	return cluster.ReplicaSetID((s.Of+s.Unit)%stripeSets) + 2
}

func (p striped) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	placed, ids, err := p.blobs.Place(ctx, g, o, alloc, data)
	if o.Striped && o.Code.IsZero() {
		placed.Set, placed.Epoch = setOf(o.Stripe), 1
	}
	return placed, ids, err
}

func newStriped(t *testing.T, class cluster.Class) *env {
	e := newEnv(t, class, func(c *vfs.Config) { c.Placer = striped{c.Placer.(*blobs)} })
	for i := range stripeSets {
		e.group.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{cluster.StoreID(i + 2)}, Copies: 1}})
	}
	return e
}

// seeUnits checks that each blob of a file is in one unit, whose set it is on, and
// returns how many blobs there are.
func (e *env) seeUnits(f vfs.File, unit cluster.StripeUnit) int {
	e.Helper()
	in := map[cluster.BlobID]uint64{}
	v := e.view()
	v.Extents(f.Ino, 0, 1<<40, func(x *volume.Extent) bool {
		k := x.Off / unit.Bytes()
		if (x.End()-1)/unit.Bytes() != k {
			e.Errorf("the extent of %d bytes at %d crosses a unit's border", x.Len, x.Off)
		}
		if x.Blob == 0 {
			return true
		}
		b, _ := v.Blob(x.Blob)
		if last, seen := in[x.Blob]; seen && last != k {
			e.Errorf("blob %v is in units %d and %d", x.Blob, last, k)
		}
		if want := setOf(placement.Stripe{Of: uint64(f.Ino), Unit: k}); b.Set != want || int(b.Len) > unit.Blob() {
			e.Errorf("at %d, in unit %d, there are %d bytes on set %d; want %d", x.Off, k, b.Len, b.Set, want)
		}
		in[x.Blob] = k
		return true
	})
	return len(in)
}

// TestStripes: whichever way a file is written, each unit is on one set, and the next
// one on the next; streams are of the largest blobs that there can be.
func TestStripes(t *testing.T) {
	const size = 18<<20 + 300_000
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		for unit := cluster.StripeUnit(1); unit.Valid(); unit += 2 {
			t.Run(name+" "+unit.String(), func(t *testing.T) {
				class.Unit = unit
				e := newStriped(t, class)
				data := make([]byte, size)
				content := rand.NewChaCha8([32]byte{byte(unit)})
				rnd := rand.New(content)
				write := func(f vfs.File, off, n int) {
					n = min(n, size-off)
					_, _ = content.Read(data[off : off+n])
					e.write(f, uint64(off), data[off:off+n])
				}
				see := func(what string, f vfs.File) int {
					t.Helper()
					if _, err := e.Commit(req(), f); err != nil {
						t.Fatal(err)
					}
					n := e.seeUnits(f, unit)
					for off := 0; off < size; off += 1 << 20 {
						k := min(1<<20, size-off)
						if !bytes.Equal(e.read(f, uint64(off), k), data[off:off+k]) {
							t.Fatalf("%s: other bytes at %d", what, off)
						}
					}
					return n
				}
				f := e.create("a stream")
				for off := 0; off < size; off += 1 << 20 {
					write(f, off, 1<<20)
				}
				most := size/(1<<20) + 1
				if n := see("a stream", f); n != most {
					t.Errorf("a stream is in %d blobs, not %d", n, most)
				}
				for range 20 { // over it
					write(f, rnd.IntN(size), 1+rnd.IntN(300_000))
				}
				see("overwritten", f)
				f = e.create("askew")
				for off := 0; off < size; off += 700_001 {
					write(f, off, 700_001)
				}
				see("askew", f)
				clear(data)
				f = e.create("holes")
				write(f, size-1, 1)
				for range 20 {
					write(f, rnd.IntN(size), 1+rnd.IntN(1_000_000))
				}
				see("holes", f)
			})
		}
	}
}

// TestStripesCoded: with a code, whole units of less than a blob's length are shards
// at once, strict writes of a unit too.
func TestStripesCoded(t *testing.T) {
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		class.Code, class.Unit = code21, 1
		e := newEnv(t, class, nil)
		e.group.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1, 2, 3}, Copies: 1, Code: code21}})
		f := e.create("f")
		for off := uint64(0); off < 3<<20; off += 1 << 20 {
			e.write(f, off, fill('x', 1<<20))
		}
		e.write(f, 3<<20, fill('y', 1<<19))
		if copies, coded, _ := e.kinds(f); copies != 1<<19 || coded != 3<<20 {
			t.Errorf("%s: %d bytes in copies, %d in shards", name, copies, coded)
		}
		e.close()
	}
}
