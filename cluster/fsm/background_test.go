package fsm

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/background"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// What a machine holds in memory is written in the background. A missing directory
// then ends the program; a full or failing disk is retried, with pauses, and who
// waits for a flush, or closes the machine, is told.
func TestDiskFailsInTheBackground(t *testing.T) {
	for _, x := range []struct {
		with error
		ends bool
	}{{syscall.EIO, false}, {syscall.EDQUOT, false}, {syscall.ENOENT, true}, {syscall.ENOSPC, false}} {
		t.Run(x.with.Error(), func(t *testing.T) {
			var broken, ended atomic.Bool
			var tries atomic.Int64
			mem := vfs.NewMem()
			m, err := Open(Options{
				Dir: "group", Core: scriptCore{}, CacheBytes: 1 << 20, MemTableBytes: 256 << 10,
				exit: func() { ended.Store(true) },
				FS: errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
					if broken.Load() && op.Kind == errorfs.OpCreate {
						tries.Add(1)
						return x.with
					}
					return nil
				})),
			})
			if err != nil {
				t.Fatal(err)
			}
			m.Apply([]cluster.Entry{{Index: 1, Term: 1, Command: command(Envelope{}, "set A 1;")}})
			broken.Store(true)
			if _, _, err := m.Flush(); err == nil {
				t.Error("a flush succeeded")
			}
			time.Sleep(3 * background.Pause)
			if n := tries.Load(); n > 6 {
				t.Errorf("it was tried %d times in %v", n, 3*background.Pause)
			}
			testtier.Eventually(t, "the next retry fails", func() bool { return errors.Is(m.WriteError(), x.with) })
			if ended.Load() != x.ends {
				t.Errorf("the program ended: %v", !x.ends)
			}
			if err := m.Close(); err == nil {
				t.Error("the machine closed as if all was written")
			}

			broken.Store(false)
			m = openTest(t, mem)
			if index, _ := m.Applied(); index > 1 {
				t.Errorf("index %d after a flush that failed", index)
			}
			if err := m.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}
