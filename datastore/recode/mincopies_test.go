package recode

import (
	"context"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/placement/placementtest"
)

// reducedOnly places copies with a real Placement that has only a set of two.
type reducedOnly struct {
	*fake
	placement.Map
}

func (reducedOnly) Sets(cluster.GroupID, uint8) []placement.SetInfo {
	return []placement.SetInfo{{ID: 1, Copies: 3, Members: []cluster.StoreID{1, 2}}}
}

func (r reducedOnly) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	return placementtest.New(placement.Config{Map: r}).Place(ctx, g, o, alloc, data)
}

func TestRecodeKeepsStrictestMinCopies(t *testing.T) {
	f := newFake()
	b := f.add(cluster.MinCoded, 0)
	f.weigh(b, 2, cluster.Class{Copies: 3, MinCopies: 3}, cluster.Class{Copies: 3, MinCopies: 2})
	r := New(Config{Group: 1, Volume: f, Blobs: reducedOnly{fake: f}, Wait: pace.New(0).Wait})
	if _, err := r.Recode(bg, b, cluster.Code{}, 3); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("got %v, want EAGAIN", err)
	}
}
