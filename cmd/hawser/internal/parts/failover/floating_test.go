package failover

import (
	"net/netip"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// TestIdentityChanged: what a front-end does about an identity that goes elsewhere.
func TestIdentityChanged(t *testing.T) {
	addr := netip.MustParsePrefix("10.9.0.50/24")
	for _, x := range []struct {
		what                     string
		id                       registry.Identity
		released                 bool
		wantCurrent, wantRestart bool
	}{
		{"it is told what it knows", registry.Identity{ID: 2, Addr: addr, Node: "n1", Epoch: 5, Serving: true}, false, true, false},
		{"handed over", registry.Identity{ID: 2, Addr: addr, Node: "n2", Epoch: 6}, true, false, false},
		{"taken by force", registry.Identity{ID: 2, Addr: addr, Node: "n2", Epoch: 6}, false, false, true},
		{"taken, and given back", registry.Identity{ID: 2, Addr: addr, Node: "n1", Epoch: 7}, false, false, true},
		{"its own identity is as it was", registry.Identity{ID: 1, Node: "n1", Epoch: 3, Serving: true}, false, true, false},
		{"its own identity is late", registry.Identity{ID: 1, Node: "n1", Epoch: 2}, false, true, false},
		{"its own identity was taken", registry.Identity{ID: 1, Epoch: 4}, false, false, true},
	} {
		t.Run(x.what, func(t *testing.T) {
			own := &servedIdentity{id: registry.Identity{ID: 1, Node: "n1", Epoch: 3}}
			now := &servedIdentity{id: registry.Identity{ID: 2, Addr: addr, Node: "n1", Epoch: 5}}
			own.current.Store(true)
			now.current.Store(true)
			now.released.Store(x.released)
			f := &FrontEnd{obsolete: make(chan struct{}), floatingIPs: map[cluster.IdentityID]*floatingIP{}}
			f.floatingIPs[2] = &floatingIP{f: f, prefix: addr, wake: make(chan struct{}, 1), now: now}
			f.own.Store(own)
			f.identityChanged(x.id)
			if got := own.current.Load() && now.current.Load(); got != x.wantCurrent {
				t.Errorf("it may answer: %v", got)
			}
			restarted := false
			select {
			case <-f.obsolete:
				restarted = f.reason != ""
			default:
			}
			if restarted != x.wantRestart {
				t.Errorf("it starts anew: %v", restarted)
			}
			if woken := len(f.floatingIPs[2].wake) == 1; woken != (x.id.ID == 2) {
				t.Errorf("woken: %v", woken)
			}
		})
	}
}
