package failover

import (
	"context"
	"net/netip"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
)

// startHook runs the takeover hook until stopServing. It does not block, so a slow hook
// delays no handoff.
func (x *floatingIP) startHook(s *servedIdentity) {
	f := x.f
	if f.cfg.Hook == nil {
		return
	}
	clients := f.cfg.Member.Conns(s.id.ID) // this node's next report replaces the list
	ctx, cancel := context.WithCancel(f.ctx)
	x.stopHook = cancel
	f.wg.Go(func() {
		f.cfg.Hook.Run(ctx, hook.Takeover{
			Address: x.prefix, Epoch: s.id.Epoch,
			Held: func() bool { return f.cfg.Member.Valid() && s.current.Load() },
			// The clients' answers to the first tickles followed the old route.
			Routed: func() { f.holder.Tickle(netip.AddrPortFrom(x.prefix.Addr(), f.server.Port()), clients) },
		})
	})
}
