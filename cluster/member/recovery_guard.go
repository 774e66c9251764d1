package member

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
)

// recoveryGuard detects that the cluster was recovered without this node. The recovery
// itself runs offline; see Recoverer.
type recoveryGuard struct {
	*env
	local *nodeFile

	started time.Time // when this process started

	mu     sync.Mutex
	err    error
	closed bool
	left   chan struct{} // closed when the node must stop
}

// probeTimeout bounds how long a starting node waits for its peers to report a recovery that
// excluded it.
const probeTimeout = 300 * time.Millisecond

func errRecovered(by peer.Recovered) error {
	return fmt.Errorf("the cluster was recovered on %s without this node (reported by node %s at %s), so this data directory is obsolete. "+
		"Stop this node, move node.data aside, keep the data disks as they are, and rejoin with `hawser cluster join %s`. "+
		"If the recovery was a mistake, stop node %s and move its node.data aside instead",
		by.At.UTC().Format(time.RFC3339), by.Node, by.Addr, by.Addr, by.Node)
}

// checkRecovered probes the peers before this node joins any group: nodes excluded by a
// recovery could otherwise form a quorum among themselves.
func (rg *recoveryGuard) checkRecovered(r registry.View) error {
	self := rg.local.get()
	own, addrs := self.peerID(), maps.Clone(self.Peers)
	for _, node := range r.Nodes() {
		if addrs == nil {
			addrs = map[cluster.NodeID]string{}
		}
		if addrs[node.ID] = node.PeerAddr; node.State == registry.NodeRemoved {
			delete(addrs, node.ID)
		}
	}
	delete(addrs, rg.cfg.Self)
	ctx, cancel := context.WithTimeout(rg.ctx, probeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	ids := slices.Sorted(maps.Keys(addrs))
	faults := make([]error, len(ids))
	for i, id := range ids {
		addr := addrs[id]
		wg.Go(func() {
			p, _ := rg.cfg.Peer.Probe(ctx, addr) // an unreachable peer reports no recovery
			if at, later := peer.RecoveredSince(own, p.Cluster); later {
				faults[i] = errRecovered(peer.Recovered{Node: p.Node, Addr: addr, At: at})
			}
		})
	}
	wg.Wait()
	for _, err := range faults {
		if err != nil {
			return err
		}
	}
	return nil
}

// onRecovered handles contact with a recovered cluster. A node that started after the
// recovery must stop. One that ran throughout was wrongly presumed lost; it cannot tell
// which cluster is right, and only reports the conflict in its status.
func (rg *recoveryGuard) onRecovered(by peer.Recovered) {
	rg.mu.Lock()
	defer rg.mu.Unlock()
	if rg.err == nil {
		rg.log.Error("this node was excluded by a cluster recovery", "err", errRecovered(by))
	}
	rg.err = errRecovered(by)
	if rg.started.After(by.At) && !rg.closed {
		rg.closed = true
		close(rg.left)
	}
}

// LeftOut implements [Node.LeftOut].
func (rg *recoveryGuard) LeftOut() <-chan struct{} { return rg.left }

// LeftOutBy implements [Node.LeftOutBy].
func (rg *recoveryGuard) LeftOutBy() error {
	rg.mu.Lock()
	defer rg.mu.Unlock()
	return rg.err
}
