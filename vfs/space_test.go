package vfs_test

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs"
)

// A marked placer has no room for what clients write while it is full.
type marked struct {
	*blobs
	full *atomic.Bool
}

func (p marked) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	if p.full.Load() && !o.Upkeep {
		return placement.Placed{}, nil, cluster.ENOSPC
	}
	return p.blobs.Place(ctx, g, o, alloc, data)
}

// TestFullDisks: where the disks are full, who writes data is told at once, also
// where the bytes would go into the state machine to be moved later; what was taken before is
// committed, and all else goes on.
func TestFullDisks(t *testing.T) {
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		t.Run(name, func(t *testing.T) {
			disks := &space{class: class, total: 100, free: 50, avail: 40}
			e := newEnv(t, class, func(c *vfs.Config) { c.Space, c.Placer = disks, marked{c.Placer.(*blobs), &disks.full} })
			f, g := e.create("f"), e.create("g")
			large, small := fill('l', 3_000_000), fill('s', 100)
			e.write(f, 0, large)
			e.write(g, 0, small)
			disks.full.Store(true)

			for _, n := range []int{1, 100, 100_000, 5_000_000} {
				if _, err := e.Write(req(), f, 1024, make([]byte, n)); !errors.Is(err, cluster.ENOSPC) {
					t.Errorf("writing %d bytes: %v", n, err)
				}
			}
			if _, err := e.Write(req(), f, 10, nil); err != nil {
				t.Errorf("writing nothing: %v", err)
			}
			for _, f := range []vfs.File{f, g} {
				if _, err := e.Commit(req(), f); err != nil {
					t.Errorf("committing what was taken: %v", err)
				}
			}
			if !bytes.Equal(e.read(f, 0, len(large)), large) || !bytes.Equal(e.read(g, 0, len(small)), small) {
				t.Error("what was taken is not there")
			}
			job, err := e.Job(context.Background(), 1)
			if err != nil {
				t.Fatal(err)
			}
			placed, err := job.Put(context.Background(), class, placement.Replicas(class.Replication()), [][]byte{small})
			if err != nil {
				t.Fatalf("upkeep: %v", err)
			}
			job.Abandon([]volume.NewBlob{placed})
			h := e.create("h")
			e.write(h, 0, make([]byte, 1024)) // stays in the state machine
			if _, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetSize, Size: 1000}, true); err != nil {
				t.Errorf("truncating: %v", err)
			}
			if got := e.read(f, 0, 2000); !bytes.Equal(got, large[:1000]) {
				t.Errorf("%d bytes after the truncation", len(got))
			}
			if _, err := e.Remove(req(), e.root(), "g"); err != nil {
				t.Errorf("removing: %v", err)
			}
			if st, err := e.Statfs(req(), h); err != nil || st.TotalBytes != 100*uint64(class.Copies) || st.FreeBytes != 50 || st.AvailBytes != 40 {
				t.Errorf("%+v, %v", st, err)
			}

			disks.full.Store(false)
			e.write(h, 0, large)
			if !bytes.Equal(e.read(h, 0, len(large)), large) {
				t.Error("wrong bytes once there is room")
			}
		})
	}
}
