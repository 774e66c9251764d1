package registry

import (
	"net/netip"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// An Identity is a virtual NFS server: a floating address, or a node's own addresses. Client ids
// and sessions belong to it, and move with it from node to node.
type Identity struct {
	ID cluster.IdentityID
	// Addr is the floating address with its subnet's prefix length. It is the zero Prefix for a
	// node's own identity.
	Addr  netip.Prefix
	Group string // names floating addresses that are spread over the nodes together; may be empty
	// Home is the node to which a floating address returns if the policy is to fail back, and
	// may be empty. For a node's own identity it is that node.
	Home cluster.NodeID
	// Node is the node to which the identity is assigned, or empty.
	Node cluster.NodeID
	// Epoch increases with every assignment. Commands with an older epoch have no effect.
	Epoch uint32
	// Fence lists the nodes that served the identity before and are not known to have stopped.
	// Node must fence their writers in every volume before it serves. The list may contain Node
	// itself, for an earlier incarnation.
	Fence []cluster.NodeID
	// Serving reports whether Node has completed the takeover in this epoch.
	Serving bool
	// Retired means that the identity is being removed. No node may serve it, and it is purged
	// once the state of its clients is released.
	Retired bool
	Since   cluster.Time // start of the current epoch
	// Pool is the pool whose nodes serve a floating address. See View.IdentityPool.
	Pool string
}

// Floating reports whether the identity is a floating address.
func (i *Identity) Floating() bool { return i.Addr.IsValid() }

// Equal reports whether all fields of i and o are equal.
func (i *Identity) Equal(o *Identity) bool {
	return i.ID == o.ID && i.Addr == o.Addr && i.Group == o.Group && i.Home == o.Home && i.Node == o.Node &&
		i.Epoch == o.Epoch && slices.Equal(i.Fence, o.Fence) && i.Serving == o.Serving && i.Retired == o.Retired && i.Since == o.Since &&
		i.Pool == o.Pool
}

// A ClientRecord is the stored state of one NFS client of an identity.
type ClientRecord = cluster.ClientRecord

// Limits of identities and their clients.
const (
	MaxClients      = 65536     // client records of an identity
	MaxClientRecord = 64 << 10  // bytes in one record
	MaxClientBytes  = 256 << 20 // bytes in all records of an identity, which a takeover reads at once
	maxFence        = 255       // nodes in Identity.Fence
)

// An IdentityChanged event reports that an identity was added, changed, assigned or removed. A
// removed one is Retired and has no node.
type IdentityChanged struct{ Identity Identity }

func putIdentity(tx *fsm.Tx, i *Identity) []byte {
	v := appendIdentity(nil, i)
	tx.Set(identityKey(i.ID), v)
	tx.Publish(IdentityChanged{*i})
	return v
}

// newIdentity allocates an identity with the next id.
func newIdentity(tx *fsm.Tx, h *head) (Identity, cluster.Errno) {
	if h.nextIdentity > cluster.MaxIdentity {
		return Identity{}, cluster.ENOSPC
	}
	i := Identity{ID: h.nextIdentity, Since: tx.Time()}
	h.nextIdentity++
	tx.Set(keyCluster, appendHead(nil, h))
	return i, cluster.OK
}

func (c *PutIdentity) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	if !usable(c.Addr) || checkGroup(c.Group) != cluster.OK || !validPool(c.Pool) {
		return cluster.EINVAL, nil
	}
	if c.Home != "" {
		if _, e := member(tx, c.Home); e != cluster.OK {
			return e, nil
		}
	}
	for _, old := range (View{tx}).Identities() {
		if old.Addr.Addr() != c.Addr.Addr() {
			continue
		}
		v := appendIdentity(nil, &old)
		if old.Addr == c.Addr && old.Group == c.Group && old.Home == c.Home && old.Pool == c.Pool && !old.Retired {
			return cluster.OK, v
		}
		return cluster.EEXIST, v
	}
	i, e := newIdentity(tx, h)
	if e != cluster.OK {
		return e, nil
	}
	i.Addr, i.Group, i.Home, i.Pool = c.Addr, c.Group, c.Home, c.Pool
	return cluster.OK, putIdentity(tx, &i)
}

// usable reports whether p can be a server's address in a subnet.
func usable(p netip.Prefix) bool {
	a := p.Addr()
	return p.IsValid() && !a.IsUnspecified() && !a.IsMulticast() && !a.IsLoopback() && !a.Is4In6() && a.Zone() == "" &&
		a != netip.AddrFrom4([4]byte{255, 255, 255, 255})
}

func checkGroup(name string) cluster.Errno {
	if name == "" {
		return cluster.OK
	}
	return checkName(name, MaxNodeName)
}

func (c *RemoveIdentity) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	i, ok := View{tx}.Identity(c.ID)
	switch {
	case !ok:
		return cluster.ENOENT, nil
	case !i.Floating():
		return cluster.EINVAL, nil
	}
	if c.Remember {
		tx.Set(removedAddressKey(i.Addr.Addr()), []byte{recordFormat})
	}
	if i.Retired {
		return cluster.OK, nil
	}
	i.Retired = true
	return cluster.OK, putIdentity(tx, &i)
}

// The records of removed addresses are never deleted. Each has used up an identity number, which bounds them.
func removedAddressKey(a netip.Addr) []byte { return append([]byte{'a'}, a.AsSlice()...) }

// AddressWasRemoved reports whether a floating address was ever removed, even if it was added again.
func (v View) AddressWasRemoved(a netip.Addr) bool {
	_, found := v.Get(nil, removedAddressKey(a))
	return found
}

func (c *PurgeIdentity) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	i, ok := View{tx}.Identity(c.ID)
	switch {
	case !ok:
		return cluster.OK, nil
	case !i.Retired || i.Node != "":
		return cluster.ECONFLICT, nil
	case i.Epoch != c.Epoch:
		return cluster.EFENCED, nil
	}
	tx.Delete(identityKey(i.ID))
	if !i.Floating() {
		deleteOwn(tx, &i)
	}
	dropClients(tx, i.ID)
	tx.Publish(IdentityChanged{i})
	return cluster.OK, nil
}

// deleteOwn deletes the mapping from i's node to its own identity, unless that names another
// identity.
func deleteOwn(tx *fsm.Tx, i *Identity) {
	if own, ok := (View{tx}).OwnIdentity(i.Home); ok && own.ID != i.ID {
		return
	}
	tx.Delete(ownKey(i.Home))
}

// retireOwn takes a removed node's own identity out of service. A node of that
// name that joins later gets another one.
func retireOwn(tx *fsm.Tx, node cluster.NodeID) {
	i, ok := View{tx}.OwnIdentity(node)
	if !ok {
		return
	}
	tx.Delete(ownKey(node))
	i.assign(tx, "", false)
	i.Retired = true
	putIdentity(tx, &i)
}

// assign gives the identity to a node in a new epoch.
func (i *Identity) assign(tx *fsm.Tx, node cluster.NodeID, clean bool) {
	if !clean && i.Node != "" && !slices.Contains(i.Fence, i.Node) {
		i.Fence = append(slices.Clone(i.Fence), i.Node)
	}
	i.Node = node
	i.Epoch++
	i.Serving = false
	i.Since = tx.Time()
}

func (c *AssignIdentity) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	if c.Node != "" {
		n, e := member(tx, c.Node)
		if e != cluster.OK {
			return e, nil
		}
		if !n.Roles.Has(RoleNFS) {
			return cluster.EINVAL, nil
		}
	}
	i, e := c.identity(tx, h)
	if e != cluster.OK {
		return e, nil
	}
	switch {
	case i.Epoch != c.Epoch:
		return cluster.EFENCED, appendIdentity(nil, &i)
	case i.Retired && c.Node != "":
		return cluster.ECONFLICT, appendIdentity(nil, &i)
	case !i.Floating() && c.Node != "" && c.Node != i.Home:
		return cluster.EINVAL, nil
	case i.Floating() && c.Node != "" && View{tx}.NodePool(c.Node) != i.Pool:
		return cluster.EINVAL, nil
	case len(i.Fence) >= maxFence && i.Node != "" && !c.Clean:
		return cluster.ENOSPC, nil
	}
	// Only the current leader may take an identity from another node. A former leader may have
	// decided on outdated heartbeats.
	if !c.Clean && i.Node != "" && i.Node != c.Node && (c.Lead == 0 || c.Lead != h.lead) {
		return cluster.ECONFLICT, appendIdentity(nil, &i)
	}
	i.assign(tx, c.Node, c.Clean)
	return cluster.OK, putIdentity(tx, &i)
}

// identity returns the identity that the command is about.
func (c *AssignIdentity) identity(tx *fsm.Tx, h *head) (Identity, cluster.Errno) {
	if c.ID != 0 {
		i, ok := View{tx}.Identity(c.ID)
		if !ok {
			return i, cluster.ENOENT
		}
		return i, cluster.OK
	}
	if c.Node == "" {
		return Identity{}, cluster.EINVAL
	}
	if i, ok := (View{tx}).OwnIdentity(c.Node); ok {
		return i, cluster.OK
	}
	if c.Epoch != 0 {
		return Identity{}, cluster.EFENCED
	}
	i, e := newIdentity(tx, h)
	if e != cluster.OK {
		return i, e
	}
	i.Home = c.Node
	tx.Set(ownKey(c.Node), identityKey(i.ID)[1:])
	return i, cluster.OK
}

func (c *ServeIdentity) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	i, ok := View{tx}.Identity(c.ID)
	switch {
	case !ok:
		return cluster.ENOENT, nil
	case i.Epoch != c.Epoch:
		return cluster.EFENCED, nil
	case i.Node == "":
		return cluster.EINVAL, nil
	case i.Serving:
		return cluster.OK, appendIdentity(nil, &i)
	}
	i.Fence, i.Serving = nil, true
	return cluster.OK, putIdentity(tx, &i)
}

func (c *TakeLead) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	if c.Nonce == 0 {
		return cluster.EINVAL, nil
	}
	if h.lead != c.Nonce {
		h.lead = c.Nonce
		tx.Set(keyCluster, appendHead(nil, h))
	}
	return cluster.OK, nil
}

func (c *DrainNode) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	n, e := member(tx, c.ID)
	if e != cluster.OK || n.Draining == c.Drain {
		return e, nil
	}
	n.Draining = c.Drain
	putNode(tx, &n)
	tx.Publish(NodeChanged{n})
	return cluster.OK, nil
}
