package registry

import (
	"net/netip"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// PutIdentity adds a floating address, which is not yet assigned to a node. It is idempotent,
// and DecodeIdentity decodes its result.
//
// It fails with EINVAL for an unusable address or an invalid group name, with ENOENT or EPERM if
// Home is unknown or removed, and with ENOSPC if all ids are used. If the address exists with
// other settings, it fails with EEXIST and returns that identity.
type PutIdentity struct {
	Addr  netip.Prefix
	Group string
	Home  cluster.NodeID // "": none
	Pool  string
}

// Kind implements fsm.Body.
func (*PutIdentity) Kind() fsm.Kind { return KindPutIdentity }

// AppendTo implements fsm.Body.
func (c *PutIdentity) AppendTo(dst []byte) []byte {
	dst = appendPrefix(dst, c.Addr)
	dst = codec.AppendString(dst, c.Group)
	return appendPool(codec.AppendString(dst, string(c.Home)), c.Pool)
}

func (c *PutIdentity) decode(d *codec.Dec) {
	c.Addr = readPrefix(d)
	c.Group = d.String(MaxNodeName)
	c.Home = cluster.NodeID(d.String(MaxNodeName))
	c.Pool = readPool(d)
}

// RemoveIdentity retires a floating address, so that it can no longer be assigned and
// PurgeIdentity can delete it. It fails with ENOENT if the identity does not exist, and with
// EINVAL for a node's own identity.
type RemoveIdentity struct {
	ID cluster.IdentityID
	// Remember records the address for View.AddressWasRemoved.
	Remember bool
}

// Kind implements fsm.Body.
func (*RemoveIdentity) Kind() fsm.Kind { return KindRemoveIdentity }

// AppendTo implements fsm.Body.
func (c *RemoveIdentity) AppendTo(dst []byte) []byte {
	dst = codec.AppendUint16(dst, uint16(c.ID))
	if c.Remember {
		dst = codec.AppendBool(dst, true)
	}
	return dst
}

func (c *RemoveIdentity) decode(d *codec.Dec) {
	c.ID = cluster.IdentityID(d.Uint16())
	c.Remember = d.Len() > 0
	if c.Remember && !d.Bool() {
		d.Fail()
	}
}

// PurgeIdentity deletes a retired, unassigned identity and its client records. The clients'
// locks and opens must have been released. It fails with ECONFLICT if the identity is not
// retired or is still assigned, and with EFENCED in another epoch.
type PurgeIdentity struct {
	ID    cluster.IdentityID
	Epoch uint32
}

// Kind implements fsm.Body.
func (*PurgeIdentity) Kind() fsm.Kind { return KindPurgeIdentity }

// AppendTo implements fsm.Body.
func (c *PurgeIdentity) AppendTo(dst []byte) []byte { return appendEpoch(dst, c.ID, c.Epoch) }

func (c *PurgeIdentity) decode(d *codec.Dec) { c.ID, c.Epoch = readEpoch(d) }

// AssignIdentity assigns an identity to a node, in a new epoch. It fails with EFENCED unless
// Epoch is the current epoch, and with EINVAL for a node outside the address's pool.
// DecodeIdentity decodes its result, also with EFENCED.
type AssignIdentity struct {
	// ID selects the identity. 0 means Node's own identity, which is created if it is missing;
	// Epoch must then be 0.
	ID    cluster.IdentityID
	Node  cluster.NodeID // empty to unassign it
	Epoch uint32         // the current epoch
	// Clean means that the previous node has stopped serving the identity and has finished all
	// its requests. Otherwise that node is added to Identity.Fence.
	Clean bool
	// Lead is the TakeLead nonce of the leader that made this decision. Taking the identity from
	// another node without Clean fails with ECONFLICT unless it is the latest nonce.
	Lead uint64
}

// Kind implements fsm.Body.
func (*AssignIdentity) Kind() fsm.Kind { return KindAssignIdentity }

// AppendTo implements fsm.Body.
func (c *AssignIdentity) AppendTo(dst []byte) []byte {
	dst = appendEpoch(dst, c.ID, c.Epoch)
	dst = codec.AppendString(dst, string(c.Node))
	dst = codec.AppendBool(dst, c.Clean)
	return codec.AppendUint64(dst, c.Lead)
}

func (c *AssignIdentity) decode(d *codec.Dec) {
	c.ID, c.Epoch = readEpoch(d)
	c.Node = cluster.NodeID(d.String(MaxNodeName))
	c.Clean = d.Bool()
	c.Lead = d.Uint64()
}

// ServeIdentity records that the assigned node has fenced all nodes in Identity.Fence and serves
// the identity. It is idempotent. It fails with EFENCED in another epoch, and with EINVAL if the
// identity is unassigned. DecodeIdentity decodes its result.
type ServeIdentity struct {
	ID    cluster.IdentityID
	Epoch uint32
}

// Kind implements fsm.Body.
func (*ServeIdentity) Kind() fsm.Kind { return KindServeIdentity }

// AppendTo implements fsm.Body.
func (c *ServeIdentity) AppendTo(dst []byte) []byte { return appendEpoch(dst, c.ID, c.Epoch) }

func (c *ServeIdentity) decode(d *codec.Dec) { c.ID, c.Epoch = readEpoch(d) }

// TakeLead records that a new leader of group 0 makes the failover decisions. A failover that an
// earlier leader has decided can no longer be applied.
type TakeLead struct {
	Nonce uint64 // random, not 0
}

// Kind implements fsm.Body.
func (*TakeLead) Kind() fsm.Kind { return KindTakeLead }

// AppendTo implements fsm.Body.
func (c *TakeLead) AppendTo(dst []byte) []byte { return codec.AppendUint64(dst, c.Nonce) }

func (c *TakeLead) decode(d *codec.Dec) { c.Nonce = d.Uint64() }

// DrainNode starts or stops draining a node. A draining node gets no floating addresses. The
// command fails with ENOENT if the node does not exist, and with EPERM if it was removed.
type DrainNode struct {
	ID    cluster.NodeID
	Drain bool
}

// Kind implements fsm.Body.
func (*DrainNode) Kind() fsm.Kind { return KindDrainNode }

// AppendTo implements fsm.Body.
func (c *DrainNode) AppendTo(dst []byte) []byte {
	return codec.AppendBool(codec.AppendString(dst, string(c.ID)), c.Drain)
}

func (c *DrainNode) decode(d *codec.Dec) {
	c.ID = cluster.NodeID(d.String(MaxNodeName))
	c.Drain = d.Bool()
}

// PutClient stores a client's record and atomically deletes that of the client which it
// replaces. It is idempotent. It fails with ENOENT if the identity does not exist, EFENCED in
// another epoch, EINVAL for an empty record or a client id of another identity, and ENOSPC
// beyond MaxClients or MaxClientBytes.
type PutClient struct {
	Identity cluster.IdentityID
	Epoch    uint32
	ID       uint64 // clientid4
	Record   []byte // 1 to MaxClientRecord bytes
	Replaces uint64 // clientid4; 0: none
}

// Kind implements fsm.Body.
func (*PutClient) Kind() fsm.Kind { return KindPutClient }

// AppendTo implements fsm.Body.
func (c *PutClient) AppendTo(dst []byte) []byte {
	dst = appendEpoch(dst, c.Identity, c.Epoch)
	dst = codec.AppendUint64(dst, c.ID)
	dst = codec.AppendUint64(dst, c.Replaces)
	return codec.AppendBytes(dst, c.Record)
}

func (c *PutClient) decode(d *codec.Dec) {
	c.Identity, c.Epoch = readEpoch(d)
	c.ID = d.Uint64()
	c.Replaces = d.Uint64()
	c.Record = d.Bytes(MaxClientRecord)
}

// DeleteClient deletes a client's record if it exists. It fails with ENOENT if the identity does
// not exist, and with EFENCED in another epoch.
type DeleteClient struct {
	Identity cluster.IdentityID
	Epoch    uint32
	ID       uint64
}

// Kind implements fsm.Body.
func (*DeleteClient) Kind() fsm.Kind { return KindDeleteClient }

// AppendTo implements fsm.Body.
func (c *DeleteClient) AppendTo(dst []byte) []byte {
	return codec.AppendUint64(appendEpoch(dst, c.Identity, c.Epoch), c.ID)
}

func (c *DeleteClient) decode(d *codec.Dec) {
	c.Identity, c.Epoch = readEpoch(d)
	c.ID = d.Uint64()
}

// DecodeIdentity returns the identity in the body of the result of PutIdentity,
// AssignIdentity or ServeIdentity.
func DecodeIdentity(body []byte) (Identity, error) {
	i, ok := decodeIdentity(body)
	return i, malformed(ok)
}

func appendEpoch(dst []byte, id cluster.IdentityID, epoch uint32) []byte {
	return codec.AppendUint32(codec.AppendUint16(dst, uint16(id)), epoch)
}

func readEpoch(d *codec.Dec) (cluster.IdentityID, uint32) {
	return cluster.IdentityID(d.Uint16()), d.Uint32()
}
