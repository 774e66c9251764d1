package vfs_test

import (
	"context"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs"
)

// onDisks notes which disks blobs are put to.
type onDisks struct {
	*blobs
	mu    sync.Mutex
	disks map[cluster.DiskClass]int
}

func (p *onDisks) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	p.mu.Lock()
	p.disks[o.Disk]++
	p.mu.Unlock()
	return p.blobs.Place(ctx, g, o, alloc, data)
}

// TestDisks: whichever way a file's bytes are put, they go to disks of its class.
func TestDisks(t *testing.T) {
	code := cluster.Code{K: 2, M: 1}
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		for _, disk := range []cluster.DiskClass{cluster.AnyDisk, cluster.SSD, cluster.HDD} {
			for _, c := range []cluster.Code{{}, code} {
				class := class
				class.Disk, class.Code = disk, c
				t.Run(name+" "+disk.String()+" "+c.String(), func(t *testing.T) {
					var p *onDisks
					e := newEnv(t, class, func(c *vfs.Config) {
						p = &onDisks{blobs: c.Placer.(*blobs), disks: map[cluster.DiskClass]int{}}
						c.Placer = p
					})
					f := e.create("f")
					data := make([]byte, 5<<20)
					for off := 0; off < len(data); off += 1 << 20 {
						e.write(f, uint64(off), data[off:off+1<<20])
					}
					e.write(f, 0, data)
					if _, err := e.Commit(req(), f); err != nil {
						t.Fatal(err)
					}
					job, err := e.Job(t.Context(), 1)
					if err != nil {
						t.Fatal(err)
					}
					b, err := job.Put(t.Context(), class, placement.Replicas(class.Replication()), [][]byte{data[:100]})
					if err != nil {
						t.Fatal(err)
					}
					job.Finish(b.ID)
					p.mu.Lock()
					defer p.mu.Unlock()
					if len(p.disks) != 1 || p.disks[disk] < 3 {
						t.Errorf("%v", p.disks)
					}
				})
			}
		}
	}
}
