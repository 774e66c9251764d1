package member

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/meter"
)

// Init creates a cluster with this node as its first member, and the volume "main" with the
// given class. It can be repeated after a crash.
func (n *Node) Init(ctx context.Context, name string, class cluster.Class) error {
	return n.membership.Init(ctx, name, class, false)
}

// Join makes this node a member of the cluster that the node at addr belongs to. It can be
// repeated, after a crash or after success. A member whose peer address has changed uses it to
// find the cluster again. Join waits for up to 10 s until this node's groups have their voters.
func (n *Node) Join(ctx context.Context, addr string) error {
	return n.membership.join(ctx, addr, false)
}

// Ready waits until this node has the cluster's records and runs its volumes. It
// waits only a few seconds for a volume without a leader.
func (n *Node) Ready(ctx context.Context) error {
	if err := n.membership.Ready(ctx); err != nil {
		return err
	}
	return n.exports.Refresh() // a copy from before Init finished may be the wrong default
}

// DrainNode moves a node's floating addresses and the data of its stores to other nodes. If
// drain is false, it cancels the drain; what has already moved stays where it is. It returns
// ENOENT for an unknown node.
func (n *Node) DrainNode(ctx context.Context, id cluster.NodeID, drain bool) error {
	return n.membership.DrainNode(ctx, id, drain)
}

// DrainStore starts or cancels moving a store's data to other stores. It returns ENOENT for an
// unknown store.
func (n *Node) DrainStore(ctx context.Context, id cluster.StoreID, drain bool) error {
	return n.membership.DrainStore(ctx, id, drain)
}

// PauseBalancing pauses or resumes the balancing of the stores.
func (n *Node) PauseBalancing(ctx context.Context, paused bool) error {
	var c registry.Rebalance
	if paused {
		c.Until = registry.RebalancePaused
	}
	_, err := n.groups.propose0(ctx, &c)
	return err
}

// PauseDeletions commits registry.PauseDeletions.
func (n *Node) PauseDeletions(ctx context.Context, paused bool) error {
	_, err := n.groups.propose0(ctx, &registry.PauseDeletions{Paused: paused})
	return err
}

// SwapBackupRecord commits registry.SwapBackupRecord.
func (n *Node) SwapBackupRecord(ctx context.Context, r registry.BackupRecord) error {
	_, err := n.groups.propose0(ctx, &registry.SwapBackupRecord{BackupRecord: r})
	return err
}

// BeginMaintenance commits registry.BeginMaintenance.
func (n *Node) BeginMaintenance(ctx context.Context, c registry.BeginMaintenance) error {
	_, err := n.groups.propose0(ctx, &c)
	return err
}

// EndMaintenance commits registry.EndMaintenance.
func (n *Node) EndMaintenance(ctx context.Context, c registry.EndMaintenance) error {
	_, err := n.groups.propose0(ctx, &c)
	return err
}

// DrainFrontEnd excludes a node from serving floating addresses, or admits it again if drain is
// false. Its addresses are handed off gracefully if another node can serve them. It returns
// ENOENT for an unknown node.
func (n *Node) DrainFrontEnd(ctx context.Context, node cluster.NodeID, drain bool) error {
	return n.membership.DrainFrontEnd(ctx, node, drain)
}

// Level returns the cluster's feature level as this node has recorded it on disk,
// or Level1 if the node is not a member. It is valid before any group opens, never
// falls, even across restarts, and may briefly lag behind group 0. It takes no lock.
func (n *Node) Level() cluster.Level { return n.local.Level() }

// Member reports whether the node belongs to a cluster.
func (n *Node) Member() bool { return n.local.Member() }

// Registry returns the local, possibly stale, view of the cluster's records.
func (n *Node) Registry() (registry.View, error) { return n.groups.Registry() }

// RegistryAt returns a view of the cluster's records that includes every earlier commit.
// It needs a quorum.
func (n *Node) RegistryAt(ctx context.Context) (registry.View, error) {
	return n.groups.RegistryAt(ctx)
}

// Purged reports whether this node has applied the purge of a volume.
func (n *Node) Purged(id cluster.VolumeID) bool { return n.groups.Purged(id) }

// Replica returns this node's copy of group 0 or of a volume's group.
func (n *Node) Replica(id cluster.GroupID) (*Replica, error) { return n.groups.Replica(id) }

// Volume returns a volume that is open on this node, or ENOENT.
func (n *Node) Volume(id cluster.VolumeID) (*Volume, error) { return n.groups.Volume(id) }

// EachCommits calls fn for each open group with the commit latency of this node's
// proposals.
func (n *Node) EachCommits(fn func(cluster.GroupID, meter.Snapshot)) { n.groups.EachCommits(fn) }

// Volumes returns the volumes of this node's pool that are open here, ordered by id. It omits the
// replicas that are arriving from another pool or leaving for one.
func (n *Node) Volumes() []*Volume {
	return slices.DeleteFunc(n.groups.Volumes(), func(v *Volume) bool { return v.foreign.Load() })
}

// OnVolume calls fn for each volume that is open here, and for each that opens
// later, until cancel is called. fn must not block; it may be called twice for
// a volume that opens meanwhile.
func (n *Node) OnVolume(fn func(*Volume)) (cancel func()) { return n.groups.OnVolume(fn) }

// DeleteVolume hides a volume from clients and retains its data for the duration keep, during
// which UndeleteVolume can restore it. It waits briefly for all nodes that are up to apply the
// change. It returns ENOENT for an unknown volume.
func (n *Node) DeleteVolume(ctx context.Context, id cluster.VolumeID, keep time.Duration) (registry.Volume, error) {
	return n.lifecycle.submit(ctx, lifecycleRequest{Do: opDelete, Volume: id, Keep: keep})
}

// UndeleteVolume restores a deleted volume, under its old name if name is empty. It returns
// ESTALE if the volume is purged, and EEXIST if another volume has the name.
func (n *Node) UndeleteVolume(ctx context.Context, id cluster.VolumeID, name string) (registry.Volume, error) {
	return n.lifecycle.submit(ctx, lifecycleRequest{Do: opUndelete, Volume: id, Name: name})
}

// PurgeVolume permanently removes a deleted volume before its retention ends. It returns
// EPERM if the volume is not deleted.
func (n *Node) PurgeVolume(ctx context.Context, id cluster.VolumeID) (registry.Volume, error) {
	return n.lifecycle.submit(ctx, lifecycleRequest{Do: opPurge, Volume: id})
}

// OnVolumeRecord calls fn with the id of every existing volume, in any state, and then whenever
// a volume's record or this node's pool changes, until cancel is called. Calls are serialized. fn
// must not block, or call OnVolumeRecord or cancel.
func (n *Node) OnVolumeRecord(fn func(cluster.VolumeID)) (cancel func()) {
	return n.lifecycle.OnVolumeRecord(fn)
}

// CreateVolumeIn creates a volume in a pool, and waits until it can be used. It returns EEXIST if the
// name is taken, ENOENT if the pool has no node with the meta role, and EAGAIN if too few of those are up.
func (n *Node) CreateVolumeIn(ctx context.Context, name string, class cluster.Class, pool string) (registry.Volume, error) {
	return n.lifecycle.CreateVolume(ctx, name, class, pool)
}

// Busy reports whether any node has client activity.
func (n *Node) Busy() bool { return n.health.Busy() }

// StoreViews returns the current state of all stores. A store counts as lost once it has been
// down for longer than lostAfter. ok is false until this node has received the nodes' states
// from the leader of group 0.
func (n *Node) StoreViews(lostAfter time.Duration) (views []StoreView, ok bool) {
	return n.health.StoreViews(lostAfter)
}

// Addr returns the peer address of a store's node, and whether the store is believed to be up.
func (n *Node) Addr(id cluster.StoreID) (addr string, up bool) { return n.health.Addr(id) }

// Valid reports whether this node holds its serving lease, so that no other node can be
// serving its identities. If so, OnIdentity has reported every forced reassignment of
// them. It only reads the clock.
func (n *Node) Valid() bool { return n.lease.Valid() }

// Revalidated returns a channel that is closed once the node holds its serving lease. The
// lease may have expired again by the time the caller runs.
func (n *Node) Revalidated() <-chan struct{} { return n.lease.Revalidated() }

// AddAddress adds a floating address, which the cluster soon assigns to a node. Addresses with
// the same group are spread over the nodes. home is the preferred node, or "" for any. It
// returns EINVAL for an invalid address or a node's static address, EEXIST for a duplicate, and
// ENOENT for an unknown home. The address joins the pool of home, or else the default pool or
// the only one with front-ends.
func (n *Node) AddAddress(ctx context.Context, address, group string, home cluster.NodeID) (registry.Identity, error) {
	return n.failover.AddAddress(ctx, address, group, home, nil)
}

// AddAddressIn is AddAddress for a given pool. It returns ENOENT if the pool has no front-end.
func (n *Node) AddAddressIn(ctx context.Context, address, group string, home cluster.NodeID, pool string) (registry.Identity, error) {
	return n.failover.AddAddress(ctx, address, group, home, &pool)
}

// RemoveAddress removes a floating address, given with or without its prefix length. It waits
// until the address is no longer served and its clients' locks and opens are released. If ctx
// ends first, the removal continues in the background.
func (n *Node) RemoveAddress(ctx context.Context, s string) error {
	return n.failover.RemoveAddress(ctx, s)
}

// MoveAddress moves a floating address, given with or without its prefix length, to another
// node. If to is "", the cluster chooses the node. See Handover.
func (n *Node) MoveAddress(ctx context.Context, s string, to cluster.NodeID) error {
	return n.failover.MoveAddress(ctx, s, to)
}

// Addresses returns the floating addresses, ordered by identity id.
func (n *Node) Addresses(ctx context.Context) ([]registry.Identity, error) {
	return n.failover.Addresses(ctx)
}

// OnRelease registers a front-end, which makes this node eligible for identities until
// cancel is called. fn prepares an identity for handoff to a node ("" for none): it holds
// new requests, finishes those in flight, and sends that node the state
// it needs. If the handoff then fails, resume is called; otherwise OnIdentity reports the
// new epoch.
func (n *Node) OnRelease(fn releaseFunc) (cancel func()) { return n.failover.OnRelease(fn) }

// Handover moves a floating address gracefully: its current node finishes all requests and stops
// serving first, so no fencing is needed. If to is "", the address goes to its home or else to
// the node with the fewest addresses. Handover returns once the address is assigned, and the new
// node completes the takeover by itself.
//
// It returns ENOENT for an unknown identity or node, and EINVAL for a node's own identity or a
// target that may not serve. It returns EAGAIN if no other node can serve the address now, or if
// the current node does not respond. If that node is lost, the address soon fails over without
// it.
func (n *Node) Handover(ctx context.Context, id cluster.IdentityID, to cluster.NodeID) error {
	return n.failover.Handover(ctx, id, to)
}

// ClaimOwnIdentity prepares for the start of this node's front-end. It assigns the identity of
// the node's own addresses, and the floating addresses that the node already has, to this node
// in new epochs, so that an earlier incarnation can no longer act for them. It also fences that
// incarnation's writers in every volume of its pool, retrying until ctx ends, so the new front-end must not
// open a writer before it returns. The caller must then take over the returned identity, and the
// others that OnIdentity reports.
func (n *Node) ClaimOwnIdentity(ctx context.Context) (registry.Identity, error) {
	return n.failover.ClaimOwnIdentity(ctx)
}

// Takeover completes the takeover of an identity that was assigned to this node. It fences the
// writers of the nodes in id.Fence in every volume, so that none of their operations in flight
// can take effect, and then marks the identity as served. It retries until it succeeds or ctx
// ends, and returns EFENCED if the identity was reassigned meanwhile. If id.Fence includes this
// node, the caller must have stopped its servers of earlier epochs.
func (n *Node) Takeover(ctx context.Context, id registry.Identity) error {
	return n.failover.Takeover(ctx, id)
}

// OnIdentity calls fn for every existing identity, and then for each change, in order, until
// cancel is called. A removed identity is reported a last time, as Retired and without a node.
// fn must not block, or call OnIdentity or cancel. Once fn returns, the node must start no more
// work in an earlier epoch.
func (n *Node) OnIdentity(fn func(registry.Identity)) (cancel func()) { return n.front.OnIdentity(fn) }

// OnMessage passes the messages of other front-ends to fn until cancel is called.
func (n *Node) OnMessage(fn func(context.Context, Message) error) (cancel func()) {
	return n.front.OnMessage(fn)
}

// Tell sends a message to the front-end of a node, which may be this one, and returns the
// handler's error. It returns EAGAIN if the node has no front-end or its address is unknown.
func (n *Node) Tell(ctx context.Context, to cluster.NodeID, m Message) error {
	return n.front.Tell(ctx, to, m)
}

// TellOthers sends a message in parallel to the other front-ends of its pool that are up,
// and returns when all have replied or ctx ends. Delivery is best effort.
func (n *Node) TellOthers(ctx context.Context, m Message) { n.front.TellOthers(ctx, m) }

// OnExpire registers the handler of ExpireClient on this node, until cancel is called. fn
// expires a client of a locally served identity, with all its state, if its lease has lapsed. It
// reports whether the client is gone.
func (n *Node) OnExpire(fn func(ctx context.Context, clientID uint64) bool) (cancel func()) {
	return n.front.OnExpire(fn)
}

// ExpireClient asks the node that serves a client's identity to expire the client if its lease
// has lapsed. It is used when another client's request conflicts with that client's state
// (courtesy locks, RFC 8881 §8.4.2.4). It reports whether the client is gone, and returns EAGAIN
// if the identity is not being served or its node does not respond.
func (n *Node) ExpireClient(ctx context.Context, clientID uint64) (bool, error) {
	return n.front.ExpireClient(ctx, clientID)
}

// Conns returns the client addresses of an identity's connections, as last set here or received
// from the node that serves it. The list may be stale or empty.
func (n *Node) Conns(id cluster.IdentityID) []netip.AddrPort { return n.sharer.Conns(id) }

// LeftOut returns a channel that is closed when this node must stop because the cluster
// was recovered without it. LeftOutBy gives the details.
func (n *Node) LeftOut() <-chan struct{} { return n.recovery.LeftOut() }

// LeftOutBy returns an error that describes a recovery that excluded this node, or nil.
func (n *Node) LeftOutBy() error { return n.recovery.LeftOutBy() }
