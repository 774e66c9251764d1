package pack_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func goOn() error { return nil }

// A striped world puts the blobs of a unit to the unit's set, and all others to the first.
type striped struct {
	*world
	sets []volume.ReplicaSet
	own  map[cluster.BlobID]pack.Stripe // of which unit a blob is alone
}

func newStriped(t interface{ Fatalf(string, ...any) }) *striped {
	s := &striped{world: newWorld(t), own: map[cluster.BlobID]pack.Stripe{}}
	for range 3 {
		r, err := volume.DecodePutReplicaSetResult(s.must(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{3, 4}, Copies: 2}}))
		if err != nil {
			t.Fatalf("%v", err)
		}
		s.sets = append(s.sets, r.Set)
	}
	return s
}

func (s *striped) home(_ context.Context, c pack.Class) (cluster.ReplicaSetID, bool) {
	return s.sets[(uint64(c.Stripe.Ino)+c.Stripe.Number)%uint64(len(s.sets))].ID, true
}

func (s *striped) Put(ctx context.Context, c pack.Class, data []byte) (pack.Placed, error) {
	p, err := s.world.Put(ctx, c, data)
	if err == nil && c.Stripe.Unit != cluster.NoUnit {
		p.Set, _ = s.home(ctx, c)
		s.own[p.ID] = c.Stripe
	}
	return p, err
}

func (s *striped) packer() *pack.Packer {
	return s.world.packer(func(c *pack.Config) { c.Mover, c.Home, c.Min = s, s.home, 1 })
}

func (s *striped) class(ino cluster.Ino, unit cluster.StripeUnit) {
	s.must(volume.SetClass{Ino: ino, Class: cluster.Class{Copies: 2, Unit: unit}})
}

// astray returns what is wrong with where a file's bytes are: a blob of several units,
// or one that is not on its unit's set, for which there is more than a little there.
func (s *striped) astray(ino cluster.Ino, unit cluster.StripeUnit) (errs []error) {
	units, bytes := map[cluster.BlobID]uint64{}, map[uint64]uint32{}
	s.view.Extents(ino, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
		k := e.Off / unit.Bytes()
		b, _ := s.view.Blob(e.Blob)
		if last, seen := units[e.Blob]; seen && last != k || (e.End()-1)/unit.Bytes() != k {
			errs = append(errs, fmt.Errorf("blob %v is in several units", e.Blob))
		}
		if home, _ := s.home(context.Background(), pack.Class{Stripe: pack.Stripe{Unit: unit, Ino: ino, Number: k}}); b.Set != home {
			errs = append(errs, fmt.Errorf("blob %v, at %d, is on set %d, not %d", e.Blob, e.Off, b.Set, home))
		}
		units[e.Blob] = k
		bytes[k] += e.Len
		return true
	})
	return errs
}

// TestStripe: what was written without a stripe unit, or with another one, is divided
// and moved to where it would be now, and is left alone then.
func TestStripe(t *testing.T) {
	s := newStriped(t)
	defer s.close()
	ino := s.create("f")
	const size = 9<<20 + 500_000
	for off := 0; off < size; off += cluster.MaxBlob - 5000 { // askew
		s.write(ino, off, data(off, min(cluster.MaxBlob-5000, size-off)))
	}
	p := s.packer()
	for _, unit := range []cluster.StripeUnit{1, 4, 2, 5, 3} {
		s.class(ino, unit)
		if errs := s.astray(ino, unit); errs == nil {
			t.Errorf("unit %v: nothing is to be moved", unit)
		}
		if done, err := p.Stripe(t.Context(), ino, goOn); err != nil || done.Bytes < size/2 || done.Kept != 0 {
			t.Errorf("unit %v: %+v, %v", unit, done, err)
		}
		if errs := s.astray(ino, unit); errs != nil {
			t.Errorf("unit %v: %v", unit, errors.Join(errs...))
		}
		s.check()
		if again, err := p.Stripe(t.Context(), ino, goOn); err != nil || again != (pack.Striped{}) {
			t.Errorf("unit %v, again: %+v, %v", unit, again, err)
		}
	}
	s.class(ino, cluster.NoUnit)
	if done, err := p.Stripe(t.Context(), ino, goOn); err != nil || done != (pack.Striped{}) {
		t.Errorf("without a unit: %+v, %v", done, err)
	}
}

// TestStripeShared: what files share stays shared; and what can't be made is told of.
func TestStripeShared(t *testing.T) {
	s := newStriped(t)
	defer s.close()
	a, b := s.create("a"), s.create("b")
	s.write(a, 0, data(1, 3<<20))
	s.write(a, 3<<20, data(2, 3<<20))
	s.must(volume.Clone{Src: a, Dst: b, Len: 3 << 20})
	s.note(b, 0, s.files[a][:3<<20])
	s.class(a, 1)
	p := s.packer()
	s.putting = func() error { return cluster.ENOSPC }
	if done, err := p.Stripe(t.Context(), a, goOn); !errors.Is(err, cluster.ENOSPC) || done.Blobs != 0 {
		t.Errorf("without room: %+v, %v", done, err)
	}
	s.putting = nil
	if done, err := p.Stripe(t.Context(), a, func() error { return cluster.ENOENT }); !errors.Is(err, cluster.ENOENT) || done.Blobs != 0 {
		t.Errorf("it is over: %+v, %v", done, err)
	}
	if done, err := p.Stripe(t.Context(), a, goOn); err != nil || done != (pack.Striped{Blobs: 3, Bytes: 3 << 20, Kept: 1}) {
		t.Errorf("%+v, %v", done, err)
	}
	s.check()
}

// TestPackStripes: short extents are joined within a unit, whose bytes stay on its set;
// a little here and there, as small files have it, goes into a blob with others.
func TestPackStripes(t *testing.T) {
	s := newStriped(t)
	defer s.close()
	long, little := s.create("long"), s.create("little")
	for _, ino := range []cluster.Ino{long, little} {
		s.class(ino, 1)
	}
	for off := 0; off < 3<<20; off += 20_000 { // some cross a border, as from before
		s.write(long, off, data(off, 20_000))
	}
	for off := 0; off < 20<<20; off += 1 << 20 {
		s.write(little, off, data(off, 5000))
	}
	before, p := s.extents(long), s.packer()
	for i := range 3 {
		if err := p.Pack(t.Context(), s.now.Add(time.Hour+time.Duration(i))); err != nil {
			t.Fatal(err)
		}
		s.check()
	}
	if n := s.extents(long); n > 10 || before < 150 {
		t.Errorf("%d extents, %d before", n, before)
	}
	if len(s.own) != 4 || len(s.puts) != 5 || s.inline() != 0 {
		t.Errorf("blobs of one unit %v; blobs of %v bytes; %d bytes are inline", s.own, s.puts, s.inline())
	}
	if c := p.Counters(); c.Waiting != 0 {
		t.Errorf("%+v", c)
	}
	s.seeOwn()
}

// seeOwn checks that blobs which were made for a unit alone are of no other.
func (s *striped) seeOwn() {
	for ino := range s.files {
		s.view.Extents(ino, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
			if x, ok := s.own[e.Blob]; ok && (x.Ino != ino || e.Off/x.Unit.Bytes() != x.Number || (e.End()-1)/x.Unit.Bytes() != x.Number) {
				s.t.Fatalf("blob %v of %+v is at %d of inode %d", e.Blob, x, e.Off, ino)
			}
			return true
		})
	}
}

// TestStripeJobs: whatever is written, and in whatever order the jobs run, readers see
// the same, and what is of one unit is of no other; then there is an end of it.
func TestStripeJobs(t *testing.T) {
	testtier.FullOnly(t)
	rapid.Check(t, func(t *rapid.T) {
		s := newStriped(t)
		defer s.close()
		inos := []cluster.Ino{s.create("a"), s.create("b")}
		p := s.packer()
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			ino := rapid.SampledFrom(inos).Draw(t, "file")
			var err error
			switch rapid.IntRange(0, 6).Draw(t, "what") {
			case 0:
				s.class(ino, cluster.StripeUnit(rapid.IntRange(0, 5).Draw(t, "unit")))
			case 1:
				_, err = p.Stripe(t.Context(), ino, goOn)
			case 2:
				err = p.Pack(t.Context(), s.now.Add(time.Hour))
			case 3:
				err = p.Compact(t.Context(), s.now.Add(time.Hour))
			case 4:
				s.truncate(ino, rapid.IntRange(0, 6<<20).Draw(t, "size"))
			default:
				off := rapid.IntRange(0, 5<<20).Draw(t, "off")
				for i := range rapid.SampledFrom([]int{1, 30}).Draw(t, "writes") {
					n := rapid.SampledFrom([]int{100, 17_000, 1 << 20}).Draw(t, "n")
					s.write(ino, off+i*n%(1<<20), data(off+i, n))
				}
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, ino := range inos {
			if _, err := p.Stripe(t.Context(), ino, goOn); err != nil {
				t.Fatal(err)
			}
			if again, err := p.Stripe(t.Context(), ino, goOn); err != nil || again.Blobs != 0 {
				t.Errorf("again: %+v, %v", again, err)
			}
		}
		s.check()
		s.seeOwn()
	})
}

// TestPackKeepsStripes: short extents of a large file without a stripe unit are joined within
// each stripe, on the set that had them.
func TestPackKeepsStripes(t *testing.T) {
	s := newStriped(t)
	defer s.close()
	ino := s.create("f")
	const border, n = 16 << 20, 20_000
	for off := border - 20*n; off < border+20*n; off += n {
		s.write(ino, off, data(off, n))
	}
	blobAt := func(off uint64) (b volume.Blob) {
		s.view.Extents(ino, off, off+1, func(e *volume.Extent) bool {
			b, _ = s.view.Blob(e.Blob)
			return false
		})
		return b
	}
	set := blobAt(border).Set
	if err := s.packer().Pack(t.Context(), time.Now().AddDate(100, 0, 0)); err != nil {
		t.Fatal(err)
	}
	for _, off := range []uint64{border - 1, border} {
		want := pack.Stripe{Unit: cluster.NoUnit.OrDefault(), Ino: ino, Number: off >> 22, Default: true, Near: set}
		if got := s.own[blobAt(off).ID]; got != want {
			t.Errorf("offset %d was packed as %+v, want %+v", off, got, want)
		}
	}
}
