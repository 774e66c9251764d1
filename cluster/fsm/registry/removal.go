package registry

import (
	"hash/fnv"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// RemoveIfUnchanged removes Node like RemoveNode or, if Node is empty, Store like
// SetStoreState. It fails with ECONFLICT if View.MembersDigest no longer returns Digest.
// Two removals that were each found safe alone therefore cannot both take effect.
// It succeeds for a node or store that is already removed, so that it can be repeated.
type RemoveIfUnchanged struct {
	Node   cluster.NodeID
	Store  cluster.StoreID
	Digest uint64
}

// Kind implements fsm.Body.
func (*RemoveIfUnchanged) Kind() fsm.Kind { return KindRemoveIfUnchanged }

// AppendTo implements fsm.Body.
func (c *RemoveIfUnchanged) AppendTo(dst []byte) []byte {
	return codec.AppendUint64(codec.AppendUvarint(codec.AppendString(dst, string(c.Node)), uint64(c.Store)), c.Digest)
}

func (c *RemoveIfUnchanged) decode(d *codec.Dec) {
	c.Node, c.Store, c.Digest = cluster.NodeID(d.String(MaxNodeName)), cluster.StoreID(d.Uvarint32()), d.Uint64()
}

func (c *RemoveIfUnchanged) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	v := View{tx}
	node, _ := v.Node(c.Node)
	store, _ := v.Store(c.Store)
	switch {
	case c.Node != "" && c.Store != 0:
		return cluster.EINVAL, nil
	case node.State == NodeRemoved || store.State == StoreRemoved:
		return cluster.OK, nil
	case v.MembersDigest() != c.Digest:
		return cluster.ECONFLICT, nil
	case c.Node != "":
		return (&RemoveNode{ID: c.Node}).run(tx, h)
	}
	return (&SetStoreState{ID: c.Store, State: StoreRemoved}).run(tx, h)
}

// MembersDigest returns a hash of the nodes and stores that are not removed. It must not
// change between releases, because logs replay with it.
func (v View) MembersDigest() uint64 {
	var members []byte
	for _, n := range v.Nodes() {
		if n.State != NodeRemoved {
			members = append(codec.AppendString(members, string(n.ID)), n.Incarnation[:]...)
		}
	}
	for _, s := range v.Stores() {
		if s.State != StoreRemoved {
			members = append(members, s.UUID[:]...)
		}
	}
	hash := fnv.New64a()
	hash.Write(members)
	return hash.Sum64()
}

func predecessorKey(id cluster.NodeID) []byte { return append([]byte{'p'}, id...) }

// LastRemoval returns when a node of this name was last removed, or 0. It forgets a removal if
// another node has taken the name without PutNode.KeepPredecessor.
func (v View) LastRemoval(id cluster.NodeID) cluster.Time {
	if n, _ := v.Node(id); n.State == NodeRemoved {
		return n.Since
	}
	value, _ := v.Get(nil, predecessorKey(id))
	d := codec.NewDec(value)
	return cluster.Time(d.Uint64())
}
