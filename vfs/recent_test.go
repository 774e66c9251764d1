//go:build mutation

package vfs_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/leaseclock"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A stuckFollower obtains read indexes, but fails to catch up while stuck is set.
type stuckFollower struct {
	*lazyFollower
	stuck atomic.Bool
}

func (g *stuckFollower) WaitApplied(ctx context.Context, index uint64) error {
	if g.stuck.Load() {
		return context.DeadlineExceeded
	}
	return g.lazyFollower.WaitApplied(ctx, index)
}

// A relaxed READ lags by at most Config.Stale, whatever the clocks and the replica do.
func TestRelaxedReadIsBounded(t *testing.T) {
	const stale = time.Hour
	for name, c := range map[string]struct {
		suspend, step time.Duration // advance the lease clock and the time of day
		stuck         bool
	}{
		"the replica lags":                   {suspend: 2 * stale, step: 2 * stale, stuck: true},
		"the time of day is set back":        {suspend: 2 * stale},
		"only the time of day shows a pause": {step: 2 * stale},
	} {
		t.Run(name, func(t *testing.T) {
			g := &stuckFollower{lazyFollower: &lazyFollower{
				group: &group{leader: newMachine(t), machine: newMachine(t), log: make(chan cluster.Entry, 64)},
			}}
			g.do(t, volume.Format{Class: relaxed, Mode: 0o755})
			g.do(t, volume.Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1})
			var step atomic.Int64
			e := newEnv(t, relaxed, func(c *vfs.Config) {
				c.Stale, c.TouchEvery, c.ReleaseEvery = stale, time.Hour, time.Hour
				c.Now = func() cluster.Time { return now() + cluster.Time(step.Load()) }
			})
			e.Mount(vfs.Mount{
				ID: 2, Name: "lagging", Group: g, Lease: lonenode.NoLease(g),
				View: volume.View{Reader: g.machine.Reader()}, Machine: g.machine,
			})
			dir, _, err := e.Lookup(req(), vfs.Root, "lagging")
			if err != nil {
				t.Fatal(err)
			}
			f, _, err := e.Lookup(req(), dir, "f")
			if err != nil {
				t.Fatal(err)
			}
			read := func() (int, error) {
				r, err := e.Read(req(), f, 0, 100)
				if r.Release != nil {
					r.Release()
				}
				return r.N, err
			}
			g.do(t, volume.SetAttr{Ino: f.Ino, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: 5}})
			if n, err := read(); n != 0 || err != nil {
				t.Fatalf("within the bound: %d bytes, %v; want the local state, which has none", n, err)
			}

			leaseclock.SimulateSuspend(c.suspend)
			step.Store(int64(c.step))
			if c.stuck {
				g.stuck.Store(true)
				for range 2 {
					if n, err := read(); !errors.Is(err, cluster.EAGAIN) {
						t.Fatalf("while the replica lags: %d bytes, %v; want EAGAIN", n, err)
					}
				}
				g.stuck.Store(false)
			}
			if n, err := read(); n != 5 || err != nil {
				t.Fatalf("beyond the bound: %d bytes, %v; want 5", n, err)
			}
		})
	}
}

func TestSealLeaseExpiresDuringSuspend(t *testing.T) {
	testSeal(t, time.Nanosecond, func(t *testing.T, e *sealEnv) {
		e.seal()
		e.after(5500*time.Millisecond, volume.Sealed)
		if _, ok := e.b.Sealed(e.file); !ok {
			t.Fatal("b has no lease")
		}
		leaseclock.SimulateSuspend(time.Minute)
		if _, ok := e.b.Sealed(e.file); ok {
			t.Fatal("the lease outlasted the suspension")
		}
	})
}
