package scrub

import (
	"context"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// withoutGroup is a Catalog that cannot answer for one group.
type withoutGroup struct {
	Catalog
	group cluster.GroupID
}

func (c withoutGroup) List(ctx context.Context, store cluster.StoreID, after cluster.BlobKey, n int) ([]Want, error) {
	if after.Group == c.group {
		return nil, ErrGroupUnavailable
	}
	return c.Catalog.List(ctx, store, after, n)
}

func (c withoutGroup) Lookup(ctx context.Context, store cluster.StoreID, k cluster.BlobKey, fresh bool) (Want, bool, error) {
	if k.Group == c.group {
		return Want{}, false, ErrGroupUnavailable
	}
	return c.Catalog.Lookup(ctx, store, k, fresh)
}

func TestUnavailableGroupDoesNotStopPass(t *testing.T) {
	w := newWorld(t, 3)
	w.fill(30)
	damaged, later := key(1, 4), key(2, 5)
	w.flip(1, damaged)
	w.drop(1, later)
	s := w.scrubber(1, func(c *Config) { c.Catalog = withoutGroup{w, 1} })

	r := w.pass(s)
	if r.Copies != 29 || r.Uncompared == 0 || r.Repaired != 1 || r.Failed != 1 || w.read(1, later) != nil {
		t.Errorf("the pass must read every copy, report the damaged one and repair the other group: %+v", r.Counts)
	}
	// The damaged copy must not pass for one that no file uses, or its repair would never be retried.
	state := State{}
	state.note(&r)
	again, err := s.Check(bg, []cluster.BlobKey{damaged})
	if state.note(&again); err != nil || len(state.Problems) != 1 || state.Problems[0].Key != damaged {
		t.Fatalf("got the problems %+v and %v, want one for %v", state.Problems, err, damaged)
	}

	again, err = w.scrubber(1).Check(bg, []cluster.BlobKey{damaged})
	if state.note(&again); err != nil || len(state.Problems) > 0 {
		t.Errorf("once the group answers: got %+v, %v", state.Problems, err)
	}
	w.mustHave()
}
