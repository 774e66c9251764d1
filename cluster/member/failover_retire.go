package member

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/event"
)

// retire releases the clients that will never be served again: those of addresses that are being
// removed, and those of a lost node's static addresses, which cannot fail over. Clients of
// floating addresses keep their state however long a node is down.
func (fo *failover) retire(r registry.View) {
	for _, i := range r.Identities() {
		switch {
		case i.Retired:
			fo.background(i, "identity removal", func(ctx context.Context) error { return fo.purge(ctx, i) })
		case !i.Floating() && fo.lost(r, i.Home) && (i.Node != "" || r.HasClients(i.ID)):
			fo.background(i, "client release", func(ctx context.Context) error { return fo.releaseLost(ctx, i) })
		}
	}
}

// lost reports whether a node has been down long enough for its clients to be released.
func (fo *failover) lost(r registry.View, id cluster.NodeID) bool {
	node, ok := r.Node(id)
	return ok && lost(node, fo.Now(), fo.cfg.FenceAfter) && !r.Maintenances().KeepsClients(id)
}

// lost reports whether a node is removed, or was down for fenceAfter.
func lost(node registry.Node, now cluster.Time, fenceAfter time.Duration) bool {
	return node.State == registry.NodeRemoved || node.State == registry.NodeDown && now-node.Since > cluster.Time(fenceAfter)
}

// purge removes a retired identity. It stops its server, releases its clients' state, and then
// deletes its record.
func (fo *failover) purge(ctx context.Context, i registry.Identity) error {
	if i.Node != "" {
		err := fo.stopServing(ctx, i)
		if err != nil {
			return err
		}
		r, err := fo.groups.RegistryAt(ctx)
		if err != nil {
			return err
		}
		var ok bool
		if i, ok = r.Identity(i.ID); !ok {
			return nil
		}
		if i.Node != "" {
			return cluster.EAGAIN.Errorf("node %s still serves the identity", i.Node)
		}
	}
	return fo.cleanUp(ctx, i)
}

// A cleanupRequest asks a node with the volumes of an unassigned identity's pool to release its
// clients, and to purge it if it is retired.
type cleanupRequest struct {
	ID    cluster.IdentityID `json:"id"`
	Epoch uint32             `json:"epoch"`
}

// cleanUp executes a cleanupRequest here or, if this node lacks the volumes, in the identity's pool.
func (fo *failover) cleanUp(ctx context.Context, i registry.Identity) error {
	r, err := fo.groups.Registry()
	if err != nil {
		return err
	}
	q, pool := cleanupRequest{ID: i.ID, Epoch: i.Epoch}, r.IdentityPool(i)
	if fo.metadata.Holds(pool) || len(volumesOf(r, pool)) == 0 {
		return fo.serveCleanup(ctx, q)
	}
	return fo.metadata.TryPool(ctx, pool, func(addr string) error {
		// A node that hangs must not block this forever. The next one resumes its work.
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		_, err := fo.ask(ctx, addr, request{Cleanup: &q})
		return err
	})
}

func (fo *failover) serveCleanup(ctx context.Context, q cleanupRequest) error {
	r, err := fo.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	i, ok := r.Identity(q.ID)
	if !ok || i.Epoch != q.Epoch || i.Node != "" {
		return nil // it has been purged, or its node has claimed it again
	}
	pool, fence := r.IdentityPool(i), i.Fence
	if !i.Retired {
		fence = []cluster.NodeID{i.Home}
	}
	if fo.metadata.Holds(pool) {
		err = fo.fenceNodes(ctx, fence...)
	} else if len(volumesOf(r, pool)) > 0 {
		err = fo.metadata.notHeld(pool)
	}
	if err != nil {
		return err
	}
	if err := fo.releaseClients(ctx, i, pool); err != nil || !i.Retired {
		return err
	}
	if err := fo.dropV3Results(ctx, i.ID, pool); err != nil {
		return err
	}
	_, err = fo.groups.propose0(ctx, &registry.PurgeIdentity{ID: i.ID, Epoch: i.Epoch})
	return err
}

// dropV3Results deletes an identity's stored NFSv3 and NFSv4.0 results, which no front-end will expire.
func (fo *failover) dropV3Results(ctx context.Context, id cluster.IdentityID, pool string) error {
	r, err := fo.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	c, _ := r.Cluster() // the record predates every identity
	prefix := cluster.V3SessionPrefix(id.ServerOwner(c.ID()))
	return fo.groups.eachVolume(ctx, r, pool, func(ctx context.Context, v *Volume) error {
		for {
			if err := v.Sync(ctx); err != nil {
				return err
			}
			var drop fsm.DropSessions
			for s := range fsm.Sessions(v.Machine.Reader(), prefix[:]) {
				if drop.Sessions = append(drop.Sessions, s); len(drop.Sessions) == fsm.MaxDropSessions {
					break
				}
			}
			if len(drop.Sessions) == 0 {
				return nil
			}
			if _, err := propose(ctx, v.Group, &drop); err != nil {
				return err
			}
		}
	})
}

// stopServing unassigns a retired identity, gracefully if its node responds and by force if that
// is lost.
func (fo *failover) stopServing(ctx context.Context, i registry.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	nonce, lost := fo.leader.withholdIfLost(i.Node)
	if !lost {
		return fo.handOff(ctx, i, "")
	}
	fo.force(i, "", nonce)
	return nil
}

// releaseLost releases the state of the clients of a lost node's static addresses. It first ends
// the identity's epoch and fences the node's writers, in case the node returns.
func (fo *failover) releaseLost(ctx context.Context, i registry.Identity) error {
	if i.Node != "" {
		nonce, lost := fo.leader.withholdIfLost(i.Node)
		if !lost {
			return nil // its heartbeats have resumed
		}
		fo.log.Warn("releasing the clients of a lost node's static addresses", event.Failover.Attr(), "peer", i.Home)
		fo.force(i, "", nonce)
		r, err := fo.groups.RegistryAt(ctx)
		if err != nil {
			return err
		}
		now, ok := r.Identity(i.ID)
		if !ok || now.Node != "" {
			return nil // the node has claimed it again
		}
		i = now
	}
	return fo.cleanUp(ctx, i)
}

// releaseClients releases the locks and opens of an identity's clients in its pool, and then
// deletes their records. It stops with EFENCED if the identity is reassigned.
func (fo *failover) releaseClients(ctx context.Context, i registry.Identity, pool string) error {
	for {
		r, err := fo.groups.RegistryAt(ctx)
		if err != nil {
			return err
		}
		clients := r.Clients(i.ID)
		if len(clients) == 0 {
			return nil
		}
		ids := make([]uint64, 0, releaseAtOnce)
		for _, c := range clients[:min(len(clients), releaseAtOnce)] {
			ids = append(ids, c.ID)
		}
		err = fo.groups.eachVolume(ctx, r, pool, func(ctx context.Context, v *Volume) error {
			// An unfenced writer could still commit a lock of these clients.
			if err := fo.gate.wait(ctx, v.Info.ID); err != nil {
				return err
			}
			return v.releaseClients(ctx, ids)
		})
		if err != nil {
			return err
		}
		for _, id := range ids {
			if _, err := fo.groups.propose0(ctx, &registry.DeleteClient{Identity: i.ID, Epoch: i.Epoch, ID: id}); err != nil {
				return err
			}
		}
	}
}

// releaseAtOnce is the number of clients that are released before their records are deleted.
const releaseAtOnce = 64
