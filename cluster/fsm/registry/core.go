package registry

import (
	"encoding/binary"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

type core struct{}

// New returns the registry's Core.
func New() fsm.Core { return core{} }

// A command is one of the registry's commands, as Apply uses it.
type command interface {
	decode(d *codec.Dec)
	// run returns the error number and the body of the result.
	run(tx *fsm.Tx, h *head) (cluster.Errno, []byte)
}

// Feature implements fsm.FeatureLister.
func (core) Feature(kind fsm.Kind) fsm.Feature { return commands[kind].feature }

// Apply implements fsm.Core.
func (core) Apply(tx *fsm.Tx, _ uint64, env *fsm.Envelope, body []byte) []byte {
	create := commands[env.Kind].create
	if create == nil {
		return tx.UnknownKind()
	}
	c := create()
	d := codec.NewDec(body)
	if c.decode(&d); !tx.Decoded(&d) {
		return tx.Result(cluster.EINVAL)
	}
	h, there := loadHead(tx)
	if !there && env.Kind != KindInitCluster {
		return tx.Result(cluster.EAGAIN)
	}
	e, result := c.run(tx, &h)
	return append(tx.Result(e), result...)
}

func loadHead(r fsm.Reader) (head, bool) {
	return load(r, keyCluster, decodeHead)
}

func (c *InitCluster) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	switch {
	case h.UUID == c.UUID && c.UUID != UUID{}:
		return cluster.OK, nil
	case h.UUID != UUID{}:
		return cluster.EEXIST, nil
	case c.UUID == UUID{} || c.Name == "" || binary.BigEndian.Uint64(c.UUID[:]) == 0:
		return cluster.EINVAL, nil // an FSID's Major would be 0
	}
	made := head{UUID: c.UUID, Name: c.Name, Key: c.Key, Created: tx.Time(), nextStore: 1, nextVolume: 1, nextIdentity: 1}
	tx.Set(keyCluster, appendHead(nil, &made))
	return cluster.OK, nil
}

func putNode(tx *fsm.Tx, n *Node) []byte {
	v := appendNode(nil, n)
	tx.Set(nodeKey(n.ID), v)
	return v
}

func (c *PutNode) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	if checkName(string(c.ID), MaxNodeName) != cluster.OK || c.PeerAddr == "" || c.Roles == 0 || !AllRoles.Has(c.Roles) || !validPool(c.Pool) {
		return cluster.EINVAL, nil
	}
	old, there := View{tx}.Node(c.ID)
	if old.State == NodeRemoved && !c.Rejoin {
		return cluster.EPERM, nil
	}
	if there && old.State != NodeRemoved && old.Incarnation != c.Incarnation {
		return cluster.EEXIST, nil
	}
	n := Node{
		ID: c.ID, PeerAddr: c.PeerAddr, NFSAddr: c.NFSAddr, Roles: c.Roles, Rack: c.Rack,
		State: old.State, Since: old.Since, Joined: old.Joined, Incarnation: c.Incarnation,
		Draining: old.Draining && old.State != NodeRemoved, Pool: old.Pool,
	}
	if !there || old.State == NodeRemoved {
		n.State, n.Since, n.Joined, n.Pool = NodeUp, tx.Time(), tx.Time(), c.Pool
	}
	if old.State == NodeRemoved && c.KeepPredecessor {
		tx.Set(predecessorKey(c.ID), codec.AppendUint64(nil, uint64(old.Since)))
	}
	if !there || n != old {
		tx.Publish(NodeChanged{n})
	}
	return cluster.OK, putNode(tx, &n)
}

func (c *RemoveNode) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	n, ok := View{tx}.Node(c.ID)
	if !ok {
		return cluster.ENOENT, nil
	}
	if n.State == NodeRemoved {
		return cluster.OK, nil
	}
	n.State, n.Since = NodeRemoved, tx.Time()
	putNode(tx, &n)
	retireOwn(tx, c.ID)
	tx.Publish(NodeChanged{n})
	return cluster.OK, nil
}

func (c *SetNodeState) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	if c.State != NodeUp && c.State != NodeDown {
		return cluster.EINVAL, nil
	}
	n, e := member(tx, c.ID)
	if e != cluster.OK || n.State == c.State {
		return e, nil
	}
	n.State, n.Since = c.State, tx.Time()
	putNode(tx, &n)
	tx.Publish(NodeChanged{n})
	return cluster.OK, nil
}

// member returns a node that is not removed.
func member(tx *fsm.Tx, id cluster.NodeID) (Node, cluster.Errno) {
	n, ok := View{tx}.Node(id)
	switch {
	case !ok:
		return n, cluster.ENOENT
	case n.State == NodeRemoved:
		return n, cluster.EPERM
	}
	return n, cluster.OK
}

func (c *PutStore) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	if c.UUID == (UUID{}) || c.State > StoreFailed || !c.Disk.Valid() {
		return cluster.EINVAL, nil
	}
	if _, e := member(tx, c.Node); e != cluster.OK {
		return e, nil
	}
	old, there := View{tx}.StoreByUUID(c.UUID)
	s := Store{
		ID: old.ID, UUID: c.UUID, Node: c.Node, Capacity: c.Capacity, Used: c.Used, State: c.State,
		Since: old.Since, Draining: old.Draining, Disk: c.Disk,
	}
	if c.Disk == cluster.AnyDisk {
		s.Disk = old.Disk // an unknown class is no reason to move the store's data
	}
	if old.State == StoreRemoved {
		return cluster.EPERM, nil
	}
	if !there || old.State != c.State {
		s.Since = tx.Time()
	}
	if !there {
		s.ID = h.nextStore
		h.nextStore++
		tx.Set(keyCluster, appendHead(nil, h))
		tx.Set(uuidKey(&s.UUID), codec.AppendUint32(nil, uint32(s.ID)))
	}
	v := appendStore(nil, &s)
	tx.Set(storeKey(s.ID), v)
	if s != old {
		tx.Publish(StoreChanged{s})
	}
	return cluster.OK, v
}

func (c *SetStoreState) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	if c.State > StoreRemoved {
		return cluster.EINVAL, nil
	}
	s, ok := View{tx}.Store(c.ID)
	if !ok {
		return cluster.ENOENT, nil
	}
	if s.State != c.State {
		if s.State == StoreRemoved {
			return cluster.EPERM, nil
		}
		s.State, s.Since = c.State, tx.Time()
		tx.Set(storeKey(s.ID), appendStore(nil, &s))
		tx.Publish(StoreChanged{s})
	}
	return cluster.OK, nil
}

func (c *CreateVolume) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	if e := checkName(c.Name, MaxVolumeName); e != cluster.OK {
		return e, nil
	}
	if c.Class.Consistency > cluster.Relaxed || c.Class.Copies < 1 || c.Class.Copies > 3 || c.Class.MinCopies > c.Class.Copies ||
		!c.Class.Code.IsZero() && !c.Class.Code.Valid() || !c.Class.Disk.Valid() || !c.Class.Unit.Valid() || !c.Class.ReadAhead.Valid() ||
		len(c.Voters) == 0 || len(c.Voters) > MaxVoters {
		return cluster.EINVAL, nil
	}
	for i, id := range c.Voters {
		if n, e := member(tx, id); e != cluster.OK || n.Pool != c.Pool || slices.Contains(c.Voters[:i], id) {
			return cluster.EINVAL, nil
		}
	}
	if v, ok := (View{tx}).VolumeByName(c.Name); ok {
		return cluster.EEXIST, appendVolume(nil, &v)
	}
	v := Volume{ID: h.nextVolume, Name: c.Name, Class: c.Class, Created: tx.Time(), Voters: c.Voters, Pool: c.Pool}
	v.FSID = FSID{Major: binary.BigEndian.Uint64(h.UUID[:]), Minor: uint64(v.ID)}
	h.nextVolume++
	tx.Set(keyCluster, appendHead(nil, h))
	value := appendVolume(nil, &v)
	tx.Set(volumeKey(v.ID), value)
	tx.Set(nameKey(v.Name), codec.AppendUint32(nil, uint32(v.ID)))
	tx.Publish(VolumeCreated{v})
	return cluster.OK, value
}
