package failover

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
)

// TestReceiveOpens: what is told of an identity counts if it is whole, of the epoch before, and
// this node serves the next one.
func TestReceiveOpens(t *testing.T) {
	f := &FrontEnd{cfg: Config{Self: "n1"}, obsolete: make(chan struct{})}
	x := &floatingIP{f: f, prefix: netip.MustParsePrefix("10.9.0.50/24"), wake: make(chan struct{}, 1)}
	f.floatingIPs = map[cluster.IdentityID]*floatingIP{2: x}
	x.update(registry.Identity{ID: 2, Node: "n2", Epoch: 5})
	tell := func(epoch uint32, part int, want error) {
		t.Helper()
		m := member.Message{Kind: msgOpens, Identity: 2, Epoch: epoch, From: "n2", Of: 5, Part: part, Parts: 2, Body: []byte{byte(part)}}
		if err := f.message(t.Context(), m); !errors.Is(err, want) {
			t.Errorf("part %d for epoch %d: %v, want %v", part, epoch, err, want)
		}
	}
	known := func(what string, epoch uint32, want bool) {
		t.Helper()
		if b := x.inherited(epoch); (b != nil) != want {
			t.Errorf("%s: it knows %+v", what, b)
		}
	}
	tell(5, 0, cluster.EAGAIN) // it has been assigned
	tell(6, 1, cluster.EAGAIN)
	tell(6, 0, nil)
	known("half of it", 6, false)
	tell(6, 0, nil) // once more, after a hand-over that failed
	tell(6, 1, nil)
	known("all", 6, true)
	known("in another epoch", 7, false)
	x.update(registry.Identity{ID: 2, Node: "n1", Epoch: 6})
	known("assigned to this node", 6, true)
	x.update(registry.Identity{ID: 2, Node: "n3", Epoch: 7})
	known("gone elsewhere", 6, false)

	tell(8, 0, nil)
	tell(8, 1, nil)
	x.update(registry.Identity{ID: 2, Node: "n3", Epoch: 8})
	known("another one's", 8, false)

	tell(9, 0, nil)
	tell(9, 1, nil)
	x.received.at = time.Now().Add(-unclaimedTTL)
	x.update(registry.Identity{ID: 2, Node: "n3", Epoch: 8, Serving: true})
	known("the hand-over has failed", 9, false)

	if err := f.message(t.Context(), member.Message{Kind: "x", Identity: 2, Parts: 1}); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("of an unknown kind: %v", err)
	}
	if err := f.message(t.Context(), member.Message{Kind: msgOpens, Identity: 3, Parts: 1}); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("of an unknown identity: %v", err)
	}

	s := &servedIdentity{id: registry.Identity{ID: 2, Epoch: 3}, confirmed: make(chan struct{})}
	f.addLeaving(s)
	for _, fromEpoch := range []uint32{4, 3, 3} {
		if err := f.message(t.Context(), member.Message{Kind: msgReleaseOpens, Identity: 2, Of: fromEpoch}); err != nil {
			t.Error(err)
		}
		select {
		case <-s.confirmed:
			if fromEpoch != 3 {
				t.Errorf("files of epoch 3 are let go with those of %d", fromEpoch)
			}
		default:
			if fromEpoch == 3 {
				t.Error("files are not let go")
			}
		}
	}
}
