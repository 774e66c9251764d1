package member

import (
	"context"
	"net/netip"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/meter"
)

// Init makes a new cluster with this node as its first, and the volume main of
// the given class. After a crash in the middle it may be called again.
func (n *Node) Init(ctx context.Context, name string, class cluster.Class) error {
	return n.membership.Init(ctx, name, class, false)
}

// Join makes this node a member of the cluster that the node at addr belongs
// to. It may be called again, after a crash in the middle and when it is done.
// A member whose peer address has changed uses it to find the cluster again.
func (n *Node) Join(ctx context.Context, addr string) error {
	return n.membership.join(ctx, addr, false)
}

// Ready waits until this node has the cluster's records and runs its volumes. With
// Config.DeferFences, it waits only a few seconds for a volume without a leader.
func (n *Node) Ready(ctx context.Context) error {
	if err := n.membership.Ready(ctx); err != nil {
		return err
	}
	return n.exports.Refresh() // a copy from before Init finished may be the wrong default
}

// DrainNode empties a node: its floating addresses go to others, and its stores'
// data does. With drain false it may have them again; what was moved stays where
// it is. ENOENT if there is no such node.
func (n *Node) DrainNode(ctx context.Context, id cluster.NodeID, drain bool) error {
	return n.membership.DrainNode(ctx, id, drain)
}

// DrainStore empties a store, or ends that. ENOENT if there is no such store.
func (n *Node) DrainStore(ctx context.Context, id cluster.StoreID, drain bool) error {
	return n.membership.DrainStore(ctx, id, drain)
}

// RemoveStore removes a store permanently. It returns ENOENT for an unknown store.
func (n *Node) RemoveStore(ctx context.Context, id cluster.StoreID) error {
	return n.membership.RemoveStore(ctx, id)
}

// RemoveNode removes a node from the cluster and its groups permanently. It returns ENOENT
// for an unknown node. In a secure cluster it also waits until the node's key is revoked.
func (n *Node) RemoveNode(ctx context.Context, id cluster.NodeID) error {
	return n.membership.RemoveNode(ctx, id)
}

// Rebalance enables rebalancing of the stores for d; 0 stops it.
func (n *Node) Rebalance(ctx context.Context, d time.Duration) error {
	return n.membership.Rebalance(ctx, d)
}

// DrainFrontEnd says that a node is to be given no floating address any more,
// or that it may again. What it has is handed over in order, if there is
// another node that can serve it. ENOENT if there is no such node.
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

// Purged reports whether this node has applied that a volume is purged.
func (n *Node) Purged(id cluster.VolumeID) bool { return n.groups.Purged(id) }

// Replica returns this node's copy of group 0 or of a volume's group.
func (n *Node) Replica(id cluster.GroupID) (*Replica, error) { return n.groups.Replica(id) }

// Volume returns a volume that is open here: ENOENT if there is none.
func (n *Node) Volume(id cluster.VolumeID) (*Volume, error) { return n.groups.Volume(id) }

// EachCommits calls fn for each open group with the commit latency of this node's
// proposals.
func (n *Node) EachCommits(fn func(cluster.GroupID, meter.Snapshot)) { n.groups.EachCommits(fn) }

// Volumes returns the volumes that are open here, by id.
func (n *Node) Volumes() []*Volume { return n.groups.Volumes() }

// OnVolume calls fn for each volume that is open here, and for each that opens
// later, until cancel is called. fn must not block; it may be called twice for
// a volume that opens meanwhile.
func (n *Node) OnVolume(fn func(*Volume)) (cancel func()) { return n.groups.OnVolume(fn) }

// DeleteVolume takes a volume from the clients, and keeps its data for a time, in which
// UndeleteVolume brings it back. It returns once all nodes that are up know of it. ENOENT
// if there is no such volume; EAGAIN as long as a node may run a version that does not know
// of it.
func (n *Node) DeleteVolume(ctx context.Context, id cluster.VolumeID, keep time.Duration) (registry.Volume, error) {
	return n.lifecycle.DeleteVolume(ctx, id, keep)
}

// UndeleteVolume gives a deleted volume back to the clients, as it was, and under its old
// name if name is empty. ESTALE if it is purged, EEXIST if another volume has the name.
func (n *Node) UndeleteVolume(ctx context.Context, id cluster.VolumeID, name string) (registry.Volume, error) {
	return n.lifecycle.UndeleteVolume(ctx, id, name)
}

// PurgeVolume permanently removes a deleted volume before its retention ends. It returns
// EPERM if the volume is not deleted.
func (n *Node) PurgeVolume(ctx context.Context, id cluster.VolumeID) (registry.Volume, error) {
	return n.lifecycle.PurgeVolume(ctx, id)
}

// OnVolumeRecord calls fn with the number of each volume that there is, whatever its
// state, and of each whose record changes later, until cancel is called. Calls come one
// at a time. fn must not block, nor call OnVolumeRecord or cancel.
func (n *Node) OnVolumeRecord(fn func(cluster.VolumeID)) (cancel func()) {
	return n.lifecycle.OnVolumeRecord(fn)
}

// CreateVolume makes a volume and waits until it can be used here. EEXIST if
// there is one of that name.
func (n *Node) CreateVolume(ctx context.Context, name string, class cluster.Class) (registry.Volume, error) {
	return n.lifecycle.CreateVolume(ctx, name, class)
}

// Busy reports whether any node has client activity.
func (n *Node) Busy() bool { return n.health.Busy() }

// StoreViews returns all stores, as of now. One that is down for longer than
// lostAfter is lost. ok is false while this node has not heard from the leader
// of group 0 how the nodes are.
func (n *Node) StoreViews(lostAfter time.Duration) (views []StoreView, ok bool) {
	return n.health.StoreViews(lostAfter)
}

// Addr returns where the store's node is reached, and whether the store is
// thought to be up.
func (n *Node) Addr(id cluster.StoreID) (addr string, up bool) { return n.health.Addr(id) }

// Know reports whether all nodes support f, according to the leader of group 0.
func (n *Node) Know(f Features) bool { return n.health.Know(f) }

// Valid reports whether this node holds its serving lease, so that no other node can be
// serving its identities. If so, OnIdentity has reported every forced reassignment of
// them. It only reads the clock.
func (n *Node) Valid() bool { return n.lease.Valid() }

// Revalidated returns a channel that is closed once the node holds its serving lease. The
// lease may have expired again by the time the caller runs.
func (n *Node) Revalidated() <-chan struct{} { return n.lease.Revalidated() }

// AddAddress adds a floating address, which is served by a node of the
// cluster's choice soon after. group spreads it with others of that name; home
// is where it belongs, "" for anywhere. The error says what is wrong: EINVAL
// for no address, or one that is some node's own; EEXIST if it is there; ENOENT
// for a home that is none.
func (n *Node) AddAddress(ctx context.Context, address, group string, home cluster.NodeID) (registry.Identity, error) {
	return n.failover.AddAddress(ctx, address, group, home)
}

// RemoveAddress removes a floating address, written with or without its prefix
// length, and waits until it is gone: the node that serves it stops, the locks
// and opens of its clients are released, and its clients find no server. If ctx
// ends before that, it goes on by itself.
func (n *Node) RemoveAddress(ctx context.Context, s string) error {
	return n.failover.RemoveAddress(ctx, s)
}

// MoveAddress has a floating address, written with or without its prefix
// length, served by another node; "" is one of the cluster's choice. See Handover.
func (n *Node) MoveAddress(ctx context.Context, s string, to cluster.NodeID) error {
	return n.failover.MoveAddress(ctx, s, to)
}

// Addresses returns the floating addresses, by number.
func (n *Node) Addresses(ctx context.Context) ([]registry.Identity, error) {
	return n.failover.Addresses(ctx)
}

// OnRelease registers a front-end, which makes this node eligible for identities until
// cancel is called. fn prepares an identity for handoff to a node ("" for none): it holds
// new requests, finishes those in flight, commits dirty data and sends that node the state
// it needs. If the handoff then fails, resume is called; otherwise OnIdentity reports the
// new epoch.
func (n *Node) OnRelease(fn releaseFunc) (cancel func()) { return n.failover.OnRelease(fn) }

// Handover moves a floating address in order: the node that serves it stops
// first, with everything done that it began, so that nothing of it needs
// fencing. to is the node that serves it then; "" is the one that has the
// fewest addresses. It returns when it is assigned; that node takes it over by
// itself. ENOENT if there is no such identity or node; EINVAL for a node's own
// identity, or a node that can't serve; EAGAIN if there is no other node that
// can, or the one that serves it does not answer: if it is lost, the address
// moves without it soon.
func (n *Node) Handover(ctx context.Context, id cluster.IdentityID, to cluster.NodeID) error {
	return n.failover.Handover(ctx, id, to)
}

// ClaimOwnIdentity makes this node, with a front-end that is about to start,
// the server of the identity of its own addresses, and again of the floating
// addresses that it has, all in new epochs: an earlier incarnation of it can do
// nothing in their names any more. It fences that one's writers in every
// volume, so the new incarnation must not have opened one before it returns.
// It goes on trying until ctx ends. What it returns, and what OnIdentity tells
// of the others, is then to be taken over.
func (n *Node) ClaimOwnIdentity(ctx context.Context) (registry.Identity, error) {
	return n.failover.ClaimOwnIdentity(ctx)
}

// Takeover makes this node, to which id was assigned, its server: it fences the
// writers that the nodes of id.Fence may still have in every volume, so that
// nothing that they have begun happens any more, and says so. It goes on trying
// until that is done or ctx ends; EFENCED when the identity was assigned anew
// meanwhile. If Fence has this node itself, for programs of earlier epochs,
// the caller has seen to it that those have ended.
func (n *Node) Takeover(ctx context.Context, id registry.Identity) error {
	return n.failover.Takeover(ctx, id)
}

// OnIdentity calls fn for each identity that there is, and for each that
// changes later, in order, until cancel is called. An identity that was removed
// is told once more, Retired and without a node. fn must not block, nor call
// OnIdentity or cancel. When it returns, the node must not begin anything more
// in the name of an epoch that has passed.
func (n *Node) OnIdentity(fn func(registry.Identity)) (cancel func()) { return n.front.OnIdentity(fn) }

// OnMessage has fn take the messages of other front-ends until cancel is called.
func (n *Node) OnMessage(fn func(context.Context, Message) error) (cancel func()) {
	return n.front.OnMessage(fn)
}

// Tell gives a message to the front-end of a node, which may be this one, and returns
// its error. EVERSION if that node knows no such messages yet; EAGAIN if it has no
// front-end, or its address is not known.
func (n *Node) Tell(ctx context.Context, to cluster.NodeID, m Message) error {
	return n.front.Tell(ctx, to, m)
}

// TellOthers sends a message in parallel to the front-ends of all other nodes that are up,
// and returns when all have replied or ctx ends. Delivery is best effort.
func (n *Node) TellOthers(ctx context.Context, m Message) { n.front.TellOthers(ctx, m) }

// OnExpire sets what ExpireClient calls on this node, until cancel is called:
// fn expires a client of an identity that is served here if its lease has
// lapsed, with all its state, and reports whether it is gone.
func (n *Node) OnExpire(fn func(ctx context.Context, clientID uint64) bool) (cancel func()) {
	return n.front.OnExpire(fn)
}

// ExpireClient asks the node that serves the client's identity to expire the
// client if its lease has lapsed: another one wants what it holds (RFC 8881
// §8.4.2.4, courtesy to clients that were silent). It reports whether the client
// is gone. EAGAIN if nobody serves the identity now, or the node does not answer.
func (n *Node) ExpireClient(ctx context.Context, clientID uint64) (bool, error) {
	return n.front.ExpireClient(ctx, clientID)
}

// SetConns says which client ends the connections of an identity have that this
// node serves. The other nodes are told, so that whoever takes the identity
// over can wake its clients. Beyond MaxConns they are cut off.
func (n *Node) SetConns(id cluster.IdentityID, conns []netip.AddrPort) { n.sharer.SetConns(id, conns) }

// Conns returns the client ends of an identity's connections, as this node has
// heard last from the node that serves it, or has set itself. It may be old, or empty.
func (n *Node) Conns(id cluster.IdentityID) []netip.AddrPort { return n.sharer.Conns(id) }

// LeftOut returns a channel that is closed when this node must stop because the cluster
// was recovered without it. LeftOutBy gives the details.
func (n *Node) LeftOut() <-chan struct{} { return n.recovery.LeftOut() }

// LeftOutBy returns an error that describes a recovery that excluded this node, or nil.
func (n *Node) LeftOutBy() error { return n.recovery.LeftOutBy() }
