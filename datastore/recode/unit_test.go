package recode

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/placement"
)

// TestConvertUnits: a conversion to a stripe unit has each file striped, once it has
// the class; one that fails is taken up by the next pass, and without a unit nothing is.
func TestConvertUnits(t *testing.T) {
	w := newTree()
	dir := w.make(1, cluster.TypeDirectory)
	a, b := w.make(dir, cluster.TypeRegular), w.make(dir, cluster.TypeRegular)
	other := w.make(1, cluster.TypeRegular)
	var striped []cluster.Ino
	r := New(Config{Group: 1, Volume: w, Blobs: w, Wait: pace.New(0).Wait, Stripe: func(_ context.Context, ino cluster.Ino, going func() error) (blobs, bytes, kept uint64, err error) {
		if w.classes[ino].Unit != 3 || going() != nil {
			t.Errorf("inode %d is striped with class %+v", ino, w.classes[ino])
		}
		striped = append(striped, ino)
		if len(striped) == 1 {
			return 0, 0, 0, cluster.ENOSPC
		}
		return 1, 10, 1, nil
	}})
	x := r.Convert(Conversion{Dir: dir, Copies: 3, Unit: 3}, w, nil)
	for _, want := range []bool{false, true} {
		if done, err := x.Pass(bg); err != nil || done != want {
			t.Errorf("done %v, %v", done, err)
		}
	}
	slices.Sort(striped)
	if !slices.Equal(striped, []cluster.Ino{a, a, b, b}) || w.classes[other].Unit != cluster.NoUnit || w.classes[dir].Unit != 3 {
		t.Errorf("striped %v, classes %v", striped, w.classes)
	}
	if p := x.Progress(); p.Blobs != 3 || p.Bytes != 30 || p.Kept != 2 || p.Errors != 1 {
		t.Errorf("%+v", p)
	}
	striped = nil
	if _, err := r.Convert(Conversion{Dir: dir, Copies: 3}, w, nil).Pass(bg); err != nil || striped != nil || w.classes[a].Unit != cluster.NoUnit {
		t.Errorf("without a unit: %v, striped %v, %+v", err, striped, w.classes[a])
	}
	over := errors.New("over")
	if _, err := r.Convert(Conversion{Dir: dir, Copies: 3, Unit: 3}, w, func() error { return over }).Pass(bg); !errors.Is(err, over) {
		t.Errorf("cancelled: %v", err)
	}
}

// seesStripes notes of which units blobs are put.
type seesStripes struct {
	*fake
	seen []placement.Stripe
}

func (s *seesStripes) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	if o.Striped && !o.Code.IsZero() {
		s.seen = append(s.seen, o.Stripe)
	}
	return s.fake.Place(ctx, g, o, alloc, data)
}

// TestRecodeStriped: blobs that are on one set are on one as shards, too, where their
// file has a stripe unit, and may be anywhere else where it has not.
func TestRecodeStriped(t *testing.T) {
	f := newFake()
	s := &seesStripes{fake: f}
	r := New(Config{Group: 1, Volume: f, Blobs: s, Wait: pace.New(0).Wait})
	for i, unit := range []cluster.StripeUnit{cluster.NoUnit, 1, 1, 1} {
		b := f.add(cluster.MinCoded, 0)
		f.weigh(b, 3, cluster.Class{Copies: 3, Code: code21, Unit: unit})
		x := f.forms[b]
		x.Set = cluster.ReplicaSetID(4 + i/2)
		f.forms[b] = x
		if _, err := r.Recode(bg, b, code21, 0); err != nil {
			t.Fatal(err)
		}
	}
	if want := []placement.Stripe{{Unit: 4}, {Unit: 5}, {Unit: 5}}; !slices.Equal(s.seen, want) {
		t.Errorf("%v, want %v", s.seen, want)
	}
}
