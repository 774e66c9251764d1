package registry

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// InitCluster creates the cluster. It is the first command of the log, and every other command
// fails with EAGAIN before it. Repeating it with the same UUID does nothing; with another UUID
// it fails with EEXIST.
type InitCluster struct {
	UUID UUID // random
	Name string
	Key  [32]byte // random
}

// Kind implements fsm.Body.
func (*InitCluster) Kind() fsm.Kind { return KindInitCluster }

// AppendTo implements fsm.Body.
func (c *InitCluster) AppendTo(dst []byte) []byte {
	dst = append(dst, c.UUID[:]...)
	dst = codec.AppendString(dst, c.Name)
	return append(dst, c.Key[:]...)
}

func (c *InitCluster) decode(d *codec.Dec) {
	copy(c.UUID[:], d.Fixed(len(c.UUID)))
	c.Name = d.String(MaxAddr)
	copy(c.Key[:], d.Fixed(len(c.Key)))
}

// PutNode adds a node, which starts as up, or changes the addresses, roles and rack of an
// existing one. It fails with EPERM for a removed node unless Rejoin is set, and with EINVAL for
// an invalid name, address or role. DecodeNode decodes its result.
type PutNode struct {
	ID       cluster.NodeID
	PeerAddr string
	NFSAddr  string
	Roles    Roles
	Rack     string
	Rejoin   bool
	// Incarnation must be that of the existing member, or the command fails with EEXIST. It
	// changes only when a removed node rejoins.
	Incarnation UUID
	// Pool is the pool of a node that joins or rejoins; SetNodePool changes that of a member.
	Pool string
	// KeepPredecessor keeps the time at which an earlier node of that name was removed, for
	// View.LastRemoval.
	KeepPredecessor bool
}

// The flags of PutNode.
const (
	nodeRejoins = 1 << iota
	nodeKeepsPredecessor
)

// Kind implements fsm.Body.
func (*PutNode) Kind() fsm.Kind { return KindPutNode }

// AppendTo implements fsm.Body.
func (c *PutNode) AppendTo(dst []byte) []byte {
	dst = codec.AppendString(dst, string(c.ID))
	dst = codec.AppendString(dst, c.PeerAddr)
	dst = codec.AppendString(dst, c.NFSAddr)
	dst = codec.AppendUint8(dst, uint8(c.Roles))
	dst = codec.AppendString(dst, c.Rack)
	var flags uint8
	if c.Rejoin {
		flags |= nodeRejoins
	}
	if c.KeepPredecessor {
		flags |= nodeKeepsPredecessor
	}
	dst = codec.AppendUint8(dst, flags)
	return appendPool(append(dst, c.Incarnation[:]...), c.Pool)
}

func (c *PutNode) decode(d *codec.Dec) {
	c.ID = cluster.NodeID(d.String(MaxNodeName))
	c.PeerAddr = d.String(MaxAddr)
	c.NFSAddr = d.String(MaxAddr)
	c.Roles = Roles(d.Uint8())
	c.Rack = d.String(MaxAddr)
	flags := d.Uint8()
	if flags&^(nodeRejoins|nodeKeepsPredecessor) != 0 {
		d.FailUnknown()
	}
	c.Rejoin, c.KeepPredecessor = flags&nodeRejoins != 0, flags&nodeKeepsPredecessor != 0
	copy(c.Incarnation[:], d.Fixed(len(c.Incarnation)))
	c.Pool = readPool(d)
}

// RemoveNode marks a node as removed and retires its own identity. Its floating addresses stay
// assigned to it until they are reassigned, and the records of its stores remain. It fails with
// ENOENT if the node never existed.
type RemoveNode struct {
	ID cluster.NodeID
}

// Kind implements fsm.Body.
func (*RemoveNode) Kind() fsm.Kind { return KindRemoveNode }

// AppendTo implements fsm.Body.
func (c *RemoveNode) AppendTo(dst []byte) []byte { return codec.AppendString(dst, string(c.ID)) }

func (c *RemoveNode) decode(d *codec.Dec) { c.ID = cluster.NodeID(d.String(MaxNodeName)) }

// SetNodeState marks a node as up or down. It fails with ENOENT if the node does not exist, and
// with EPERM if it was removed.
type SetNodeState struct {
	ID    cluster.NodeID
	State NodeState
}

// Kind implements fsm.Body.
func (*SetNodeState) Kind() fsm.Kind { return KindSetNodeState }

// AppendTo implements fsm.Body.
func (c *SetNodeState) AppendTo(dst []byte) []byte {
	return codec.AppendUint8(codec.AppendString(dst, string(c.ID)), uint8(c.State))
}

func (c *SetNodeState) decode(d *codec.Dec) {
	c.ID = cluster.NodeID(d.String(MaxNodeName))
	c.State = NodeState(d.Uint8())
}

// PutStore records a store. A store gets its id when its UUID is first seen, and keeps it if the
// disk moves to another node. The command fails with ENOENT if the node does not exist, and with
// EPERM if the node or store was removed. DecodeStore decodes its result.
type PutStore struct {
	UUID     UUID
	Node     cluster.NodeID
	Capacity uint64
	Used     uint64
	State    StoreState
	// Disk is the class of the store's disk. AnyDisk means unknown, and keeps the recorded
	// class.
	Disk cluster.DiskClass
}

// Kind implements fsm.Body.
func (*PutStore) Kind() fsm.Kind { return KindPutStore }

// AppendTo implements fsm.Body.
func (c *PutStore) AppendTo(dst []byte) []byte {
	dst = append(dst, c.UUID[:]...)
	dst = codec.AppendString(dst, string(c.Node))
	dst = codec.AppendUvarint(dst, c.Capacity)
	dst = codec.AppendUvarint(dst, c.Used)
	dst = codec.AppendUint8(dst, uint8(c.State))
	if c.Disk != cluster.AnyDisk {
		dst = append(dst, uint8(c.Disk))
	}
	return dst
}

func (c *PutStore) decode(d *codec.Dec) {
	copy(c.UUID[:], d.Fixed(len(c.UUID)))
	c.Node = cluster.NodeID(d.String(MaxNodeName))
	c.Capacity = d.Uvarint()
	c.Used = d.Uvarint()
	c.State = StoreState(d.Uint8())
	if d.Len() > 0 { // omitted for AnyDisk
		c.Disk = readDisk(d)
	}
}

// SetStoreState sets the state of a store. It fails with ENOENT if the store does not exist, and
// with EPERM if it was removed, which is permanent.
type SetStoreState struct {
	ID    cluster.StoreID
	State StoreState
}

// Kind implements fsm.Body.
func (*SetStoreState) Kind() fsm.Kind { return KindSetStoreState }

// AppendTo implements fsm.Body.
func (c *SetStoreState) AppendTo(dst []byte) []byte {
	return codec.AppendUint8(codec.AppendUvarint(dst, uint64(c.ID)), uint8(c.State))
}

func (c *SetStoreState) decode(d *codec.Dec) {
	c.ID = cluster.StoreID(d.Uvarint32())
	c.State = StoreState(d.Uint8())
}

// CreateVolume creates a volume whose group starts with Voters. DecodeVolume decodes its result,
// which with EEXIST is the volume that has the name. It also fails with the errors of CheckName,
// and with EINVAL if the class is invalid or Voters are not 1 to MaxVoters distinct members of
// Pool.
type CreateVolume struct {
	Name   string
	Class  cluster.Class
	Voters []cluster.NodeID
	Pool   string
}

// Kind implements fsm.Body.
func (*CreateVolume) Kind() fsm.Kind { return KindCreateVolume }

// AppendTo implements fsm.Body.
func (c *CreateVolume) AppendTo(dst []byte) []byte {
	return appendPool(appendNodes(appendClass(codec.AppendString(dst, c.Name), c.Class), c.Voters), c.Pool)
}

func (c *CreateVolume) decode(d *codec.Dec) {
	c.Name = d.String(cluster.MaxCommand)
	c.Class = readClass(d)
	c.Voters = readNodes(d)
	c.Pool = readPool(d)
}

// DecodeNode returns the node in the body of PutNode's result.
func DecodeNode(body []byte) (Node, error) {
	n, ok := decodeNode(body)
	return n, malformed(ok)
}

// DecodeStore returns the store in the body of PutStore's result.
func DecodeStore(body []byte) (Store, error) {
	s, ok := decodeStore(body)
	return s, malformed(ok)
}

// DecodeVolume returns the volume in the body of CreateVolume's result.
func DecodeVolume(body []byte) (Volume, error) {
	v, ok := decodeVolume(body)
	return v, malformed(ok)
}

func malformed(ok bool) error {
	if ok {
		return nil
	}
	return codec.ErrMalformed
}
