package nfs4

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// tick does the periodic work of NFSv4.0. Program.Tick calls it.
func (h *handler40) tick(ctx context.Context, now cluster.Time) {
	h.probes.run(ctx)
	last := cluster.Time(h.swept.Load())
	if now-last < cluster.Time(h.p.cfg.Lease) || !h.swept.CompareAndSwap(int64(last), int64(now)) {
		return
	}
	h.probes.keep(func(id uint64) bool { return h.p.state.Client(id) != nil })
	for _, u := range h.p.state.SweepOwners(now) {
		c := newCompound(h.p)
		c.req.Reset(ctx, vfs.Cred{})
		c.client = u.Owner.Client
		select {
		case <-u.Owner.Turn:
			if sid, f, ok := u.Owner.Pending(); ok && sid.Other == u.Other {
				c.cancel(sid, f)
				u.Owner.Cancelled()
			}
			u.Owner.Turn <- struct{}{}
		default: // it is being confirmed
		}
		u.Owner.Leave()
	}
}
