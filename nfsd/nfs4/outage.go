package nfs4

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// No client can renew its lease while the front-end is frozen, lacks its serving lease or is cut off. If that time counted, the first
// conflict or move afterwards would expire clients that are up. All leases therefore start again, as they do at a failover.

// checksPerLease puts three intervals within the third of a lease that Linux has left when it renews.
const checksPerLease = 10

// An outageWatch finds the outages of one Program.
type outageWatch struct {
	p        *Program
	interval time.Duration
	served   atomic.Pointer[time.Time] // the last check at which the front-end could answer
}

func newOutageWatch(p *Program) *outageWatch {
	w := &outageWatch{p: p, interval: max(p.cfg.Lease/checksPerLease, tick)}
	w.served.Store(new(time.Now()))
	return w
}

// run checks until ctx ends. It needs its own goroutine, because Tick can wait for a quorum throughout an outage.
func (w *outageWatch) run(ctx context.Context) {
	for wait.NextTick(ctx, w.interval) {
		w.check()
	}
}

// check restarts the leases if the front-end has not been able to answer for two intervals. Shorter outages are
// ignored, or else a node with frequent ones would never expire a dead client. Being cut off counts at once,
// because the node has needed several seconds to find that out.
func (w *outageWatch) check() {
	p := w.p
	if p.cfg.CutOff() || time.Since(*w.served.Load()) > 2*w.interval {
		p.state.RestartLeases(p.cfg.Now())
	}
	if p.cfg.Valid() {
		w.served.Store(new(time.Now()))
	}
}
