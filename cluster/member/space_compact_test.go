package member

import (
	"crypto/rand"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/tools/loopback"
)

// TestDeletionsFreeSpace deletes metadata on a full node, which then gets no more commands.
func TestDeletionsFreeSpace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const size, values, valueBytes = 1 << 30, 16, 32 << 10
		var full atomic.Bool
		n := startNode(t, "n1", t.TempDir(), loopback.Any(), func(c *Config) {
			c.ReserveBytes = 4 << 10
			c.DiskUsage = func(string) (uint64, uint64, error) {
				if full.Load() {
					return size, 0, nil
				}
				return size, size, nil
			}
		})
		ctx := within(t, time.Hour)
		succeed(t, n.Init(ctx, "test", cluster.Class{Copies: 1}))
		g := replicaOf(t, n, 1).Group
		stateBytes := func() (sum int64) {
			_ = filepath.WalkDir(filepath.Join(n.groupDir(1), "state"), func(path string, d fs.DirEntry, err error) error {
				if err == nil && filepath.Ext(path) == ".sst" {
					if info, err := d.Info(); err == nil {
						sum += info.Size()
					}
				}
				return nil
			})
			return sum
		}
		forEach := func(command func(name string) fsm.Body) {
			for i := range values {
				_, err := propose(ctx, g, command(fmt.Sprint("a", i)))
				succeed(t, err)
			}
		}
		forEach(func(name string) fsm.Body {
			value := make([]byte, valueBytes)
			_, _ = rand.Read(value)
			return volume.SetXattr{Ino: cluster.RootIno, Name: name, Value: value}
		})
		succeed(t, g.Snapshot())
		if got := stateBytes(); got < values*valueBytes {
			t.Fatalf("the state has only %d bytes", got)
		}
		forEach(func(name string) fsm.Body { return volume.RemoveXattr{Ino: cluster.RootIno, Name: name} })
		full.Store(true)
		eventually(t, "the space returns", func() bool { return stateBytes() < valueBytes })
	})
}
