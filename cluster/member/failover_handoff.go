package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/wait"
)

// A releaseRequest asks the node that serves an identity to hand it off.
type releaseRequest struct {
	ID cluster.IdentityID `json:"id"`
	To cluster.NodeID     `json:"to"` // "" leaves it unserved
}

// A releaseFunc prepares an identity for handoff to a node.
type releaseFunc = func(ctx context.Context, id registry.Identity, to cluster.NodeID) (resume func(), err error)

// OnRelease implements [Node.OnRelease].
func (fo *failover) OnRelease(fn releaseFunc) (cancel func()) {
	remove := fo.front.addRelease(fn)
	fo.health.beatSoon()
	return func() {
		remove()
		fo.health.beatSoon()
	}
}

// Handover implements [Node.Handover].
func (fo *failover) Handover(ctx context.Context, id cluster.IdentityID, to cluster.NodeID) error {
	r, err := fo.currentRegistry(ctx)
	if err != nil {
		return err
	}
	i, ok := r.Identity(id)
	switch {
	case !ok:
		return cluster.ENOENT.Errorf("identity %d not found", id)
	case !i.Floating():
		return cluster.EINVAL.Errorf("cannot move identity %d: it belongs to the static addresses of node %s", id, i.Home)
	case i.Retired:
		return cluster.EINVAL.Errorf("address %s is being removed", i.Addr)
	}
	if to == "" {
		if to, err = fo.bestPlace(r, i); err != nil {
			return err
		}
	} else if err := fo.canServe(r, i, to); err != nil {
		return err
	} else if err := fo.awaitCurrent(ctx, i, to); err != nil {
		return err
	}
	if to == i.Node {
		return nil
	}
	for _, hop := range [][2]cluster.NodeID{{fo.cfg.Self, i.Node}, {i.Node, to}} {
		if !fo.health.links.view().Reaches(hop[0], hop[1]) {
			return cluster.EAGAIN.Errorf("cannot move address %s: node %s cannot reach node %s", i.Addr, hop[0], hop[1])
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, handoverTimeout, errSlowHandoff)
	defer cancel()
	if err = fo.handOff(ctx, i, to); err != nil && errors.Is(context.Cause(ctx), errSlowHandoff) {
		return cluster.EAGAIN.Errorf("node %s did not hand off address %s within %v: see `hawser health`", i.Node, i.Addr, handoverTimeout)
	}
	return err
}

var errSlowHandoff = errors.New("the handoff timed out")

// quorumWait is how long a command about an address waits for group 0. It covers an election.
const quorumWait = 8 * time.Second

// currentRegistry is RegistryAt, but fails instead of waiting for a quorum indefinitely.
func (fo *failover) currentRegistry(ctx context.Context) (registry.View, error) {
	limited, cancel := context.WithTimeout(ctx, quorumWait)
	defer cancel()
	r, err := fo.groups.RegistryAt(limited)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = cluster.EAGAIN.Errorf("node %s cannot reach a leader of group 0: see `hawser health`, or use another node", fo.cfg.Self)
	}
	return r, err
}

// canServe returns an error if a node cannot be given an address.
func (fo *failover) canServe(r registry.View, i registry.Identity, to cluster.NodeID) error {
	node, ok := r.Node(to)
	_, inMaintenance := r.Maintenance(to)
	t := fo.health.view()
	switch {
	case !ok || node.State == registry.NodeRemoved:
		return cluster.ENOENT.Errorf("node %q not found: see `hawser status`", to)
	case !node.Roles.Has(registry.RoleNFS):
		return cluster.EINVAL.Errorf("node %s does not serve NFS: give it the nfs role, or choose another node", to)
	case node.Pool != i.Pool:
		return cluster.EINVAL.Errorf("node %s is in pool %s: address %s moves only within pool %s", to, registry.PoolTitle(node.Pool), i.Addr, registry.PoolTitle(i.Pool))
	case node.Draining:
		return cluster.EINVAL.Errorf("node %s is being drained: choose another node, or cancel the drain", to)
	case inMaintenance:
		return cluster.EINVAL.Errorf("node %s is in maintenance: choose another node, or cancel the maintenance", to)
	case fo.monitor.cause(to) != "":
		return cluster.EAGAIN.Errorf("node %s is sick (%s)", to, fo.monitor.cause(to))
	case !t.FrontEnds[to]:
		return cluster.EAGAIN.Errorf("node %s or its NFS front-end is down", to)
	case t.Clients[to].Failed():
		return cluster.EAGAIN.Errorf("node %s has lost the clients' network, or its NFS port is closed: see `hawser health`", to)
	case fo.health.links.view().outranks(preferReached(t.places(r, i.Pool)), to):
		return cluster.EAGAIN.Errorf("node %s has broken links to other nodes: see `hawser health`", to)
	case t.RDMA[to] == RDMAFailing && slices.ContainsFunc(t.places(r, i.Pool), place.takesRDMA):
		return cluster.EAGAIN.Errorf("node %s cannot serve NFS over RDMA: see `hawser health`", to)
	}
	return nil
}

// currentWait is how long a requested move waits for a node that is behind. One that has just started is soon current.
const currentWait = 8 * time.Second

// awaitCurrent fails if a node remains behind, unless the node that serves the identity is behind too.
func (fo *failover) awaitCurrent(ctx context.Context, i registry.Identity, to cluster.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, currentWait)
	defer cancel()
	for {
		if behind := fo.health.view().Behind; !behind[to] || behind[i.Node] {
			return nil
		}
		if !wait.NextTick(ctx, maxHeartbeatEvery) {
			return cluster.EAGAIN.Errorf("node %s is still fetching metadata, so its clients would wait: try again later, or choose another node", to)
		}
	}
}

// bestPlace returns the best node for an identity, other than its current one.
func (fo *failover) bestPlace(r registry.View, i registry.Identity) (cluster.NodeID, error) {
	t := fo.health.view()
	// The choice is among the others, even if the holder has better links: it may be stopping.
	others := slices.DeleteFunc(t.places(r, i.Pool), func(p place) bool { return p.id == i.Node })
	places := preferUsable(preferRDMA(fo.health.links.view().restrict(preferReached(others))))
	for _, p := range places {
		if p.id == i.Home && p.takesOwn() {
			return p.id, nil
		}
	}
	to := newLoad(r.Identities()).best(i.Group, places, i.Node)
	if to == "" {
		return "", cluster.EAGAIN.Errorf("no other node can serve address %s: another node with the nfs role must be up and not draining in its pool", i.Addr)
	}
	return to, nil
}

// handOff asks the node that serves an identity to hand it off.
func (fo *failover) handOff(ctx context.Context, i registry.Identity, to cluster.NodeID) error {
	switch i.Node {
	case "":
		_, err := fo.groups.propose0(ctx, &registry.AssignIdentity{ID: i.ID, Node: to, Epoch: i.Epoch, Clean: true})
		return err
	case fo.cfg.Self:
		return fo.serveRelease(ctx, releaseRequest{ID: i.ID, To: to})
	}
	addr, ok := fo.locator.resolve(i.Node)
	if !ok {
		return cluster.EAGAIN.Errorf("no known address for node %s", i.Node)
	}
	if _, err := fo.ask(ctx, addr, request{Release: &releaseRequest{ID: i.ID, To: to}}); err != nil {
		return fmt.Errorf("node %s did not confirm the handoff of address %s: %w", i.Node, i.Addr, err)
	}
	return nil
}

// serveRelease hands off an identity that this node serves.
func (fo *failover) serveRelease(ctx context.Context, q releaseRequest) error {
	r, err := fo.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	i, ok := r.Identity(q.ID)
	if !ok || i.Node != fo.cfg.Self {
		return cluster.EAGAIN.Errorf("identity %d is not served by node %s", q.ID, fo.cfg.Self)
	}
	if !fo.front.beginRelease(i.ID) {
		return cluster.EAGAIN.Errorf("node %s is already handing off identity %d", fo.cfg.Self, q.ID)
	}
	defer fo.front.endRelease(i.ID)
	resume := func() {}
	if fn := fo.front.releaseHook(); fn != nil {
		var err error
		if resume, err = (*fn)(ctx, i, q.To); err != nil {
			return fmt.Errorf("node %s cannot hand off identity %d: %w", fo.cfg.Self, q.ID, err)
		}
	}
	fo.sharer.handOver(ctx, i, q.To)
	// Clean covers only this epoch. Fences that are pending from earlier epochs remain.
	body, err := fo.groups.propose0(ctx, &registry.AssignIdentity{ID: i.ID, Node: q.To, Epoch: i.Epoch, Clean: true})
	if err == nil {
		return nil
	}
	if now, malformed := registry.DecodeIdentity(body); errors.Is(err, cluster.EFENCED) && malformed == nil {
		if now.Epoch == i.Epoch+1 && now.Node == q.To {
			return nil // the command was repeated
		}
		return err // it has already been reassigned
	}
	if resume != nil {
		resume()
	}
	return err
}
