package failover

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/internal/clientnet"
)

// awaitLease does the work of AwaitLease. leased is closed once the node has its serving
// lease. A takeover makes the front-end obsolete before the lease is renewed, so the lease
// must be checked first.
func (f *FrontEnd) awaitLease(ctx context.Context, leased <-chan struct{}) bool {
	select {
	case <-leased:
	case <-f.obsolete:
	case <-f.ctx.Done():
	case <-ctx.Done():
	}
	return isClosed(leased) && !isClosed(f.obsolete)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// cutOff implements nfs4.Config.CutOff.
func (f *FrontEnd) cutOff(id registry.Identity) bool {
	var hooks []hook.State
	if f.cfg.Hook != nil {
		hooks = f.cfg.Hook.States()
	}
	return isCutOff(id, f.cfg.Member.ClientNetworks(), hooks)
}

// isCutOff reports whether clients are known to be unable to use an identity's address. The clients of a node's
// own identity may be on any of its networks. A hook that fails after it has set the route leaves that route in place.
func isCutOff(id registry.Identity, networks clientnet.Report, hooks []hook.State) bool {
	if !id.Floating() {
		return networks.Failed()
	}
	unrouted := func(s hook.State) bool { return s.Address == id.Addr && !s.Routed }
	return networks.CutsOff(id.Addr) || slices.ContainsFunc(hooks, unrouted)
}

// allCutOff reports whether clients can use none of this front-end's addresses.
func (f *FrontEnd) allCutOff() bool {
	return f.cfg.Member.ClientNetworks().Failed() && !slices.ContainsFunc(f.Served(), func(id Identity) bool { return !f.cutOff(id.Identity) })
}
