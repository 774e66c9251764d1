package failover

import (
	"context"
	"net/netip"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/internal/clientnet"
)

func TestAwaitLease(t *testing.T) {
	stopping, cancel := context.WithCancel(t.Context())
	cancel()
	f, leased := &FrontEnd{ctx: stopping, obsolete: make(chan struct{})}, make(chan struct{})
	if f.awaitLease(t.Context(), leased) {
		t.Error("confirmed a writer without the lease")
	}
	close(leased)
	if !f.awaitLease(t.Context(), leased) {
		t.Error("refused a writer under the lease")
	}
	f.restart("takeover")
	if f.awaitLease(t.Context(), leased) {
		t.Error("confirmed a writer under a lease that was renewed after a takeover")
	}
}

// TestIsCutOff checks which faults stop the client leases of a floating address, and which those of the node's own identity.
func TestIsCutOff(t *testing.T) {
	addr, sibling := netip.MustParsePrefix("192.0.2.2/24"), netip.MustParsePrefix("192.0.2.1/24")
	unusable := func(p netip.Prefix) clientnet.Report {
		return clientnet.Report{sibling: {Unusable: map[netip.Addr]string{p.Addr(): "filtered"}}}
	}
	for name, c := range map[string]struct {
		networks      clientnet.Report
		hook          hook.State
		floating, own bool
	}{
		"no proof":        {networks: clientnet.Report{sibling: {State: clientnet.Unproved}}},
		"no carrier":      {networks: clientnet.Report{sibling: {State: clientnet.Down}}, floating: true, own: true},
		"a closed port":   {networks: clientnet.Report{sibling: {State: clientnet.Lost, Closed: true}}, floating: true, own: true},
		"another network": {networks: clientnet.Report{netip.MustParsePrefix("198.51.100.1/24"): {State: clientnet.Down}}, own: true},
		"the address":     {networks: unusable(addr), floating: true},
		"another address": {networks: unusable(sibling), hook: hook.State{Address: sibling}},
		"no route":        {hook: hook.State{Address: addr}, floating: true},
		"an old route":    {hook: hook.State{Address: addr, Routed: true, Failure: "exit status 1"}},
	} {
		hooks := []hook.State{c.hook}
		floating, own := isCutOff(registry.Identity{Addr: addr}, c.networks, hooks), isCutOff(registry.Identity{}, c.networks, hooks)
		if floating != c.floating || own != c.own {
			t.Errorf("%s: got %v and %v, want %v and %v", name, floating, own, c.floating, c.own)
		}
	}
}
