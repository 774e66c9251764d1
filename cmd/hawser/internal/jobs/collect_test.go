package jobs

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/datastore/collect"
)

// TestBookmarks saves, replaces and deletes the position of a search for orphans in a volume.
func TestBookmarks(t *testing.T) {
	v := jobtest.NewVolume(t)
	propose := jobtest.Proposer(func(c fsm.Body) ([]byte, error) {
		return v.Apply(c, func(uint64) fsm.Envelope { return fsm.Envelope{Time: v.Now()} })
	})
	if _, err := propose(volume.Format{Mode: 0o755, Class: cluster.Class{Copies: 1}}); err != nil {
		t.Fatal(err)
	}
	records := struct {
		*jobtest.Volume
		jobtest.Proposer
	}{v, propose}
	b := bookmarks{records: records, commit: propose.Commit}
	for _, want := range []collect.Bookmark{{Store: 2}, {Store: 3, After: cluster.BlobKey{Group: 1, Blob: 1<<60 + 1, Shard: 4}}, {}} {
		if err := b.Save(t.Context(), want); err != nil {
			t.Fatal(err)
		}
		if got := b.Load(); got != want {
			t.Errorf("loaded %+v, want %+v", got, want)
		}
	}
	if left := v.View().Jobs(""); len(left) > 0 {
		t.Errorf("records are left: %+v", left)
	}
}
