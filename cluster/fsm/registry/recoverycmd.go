package registry

import (
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// keyChannels counts the channels that recoveries have used. They are numbered downwards from the
// highest group id, which the ids of volumes never reach.
var keyChannels = []byte{'H'}

// maxGap bounds Recovery.Gap, so that the counters that advance in proportion fit into 32 bits.
const maxGap = 1 << 26

// A VolumeStep names a volume and the Move.Step that a command expects it to have. StopVolume and
// ContinueVolume add one to that. Each command of a recovery fails with ECONFLICT at another step,
// with ENOENT for an unknown volume, and with ESTALE for a purged one.
type VolumeStep struct {
	ID   cluster.VolumeID
	Step uint32
}

func (s VolumeStep) appendStep(dst []byte) []byte {
	return codec.AppendUvarint(codec.AppendUvarint(dst, uint64(s.ID)), uint64(s.Step))
}

func readStep(d *codec.Dec) VolumeStep {
	return VolumeStep{ID: cluster.VolumeID(d.Uvarint32()), Step: d.Uvarint32()}
}

func (s VolumeStep) load(tx *fsm.Tx) (Volume, Recovery, cluster.Errno) {
	v, e := unpurged(tx, s.ID)
	if e == cluster.OK && v.Move.Step != s.Step {
		e = cluster.ECONFLICT
	}
	return v, View{tx}.Recovery(s.ID), e
}

// replaceGroup begins a new generation of a volume, and ends any move.
func replaceGroup(tx *fsm.Tx, v *Volume, r *Recovery) {
	used := uint32(1)
	if value, ok := tx.Get(nil, keyChannels); ok {
		d := codec.NewDec(value)
		used += d.Uint32()
	}
	tx.Set(keyChannels, codec.AppendUint32(nil, used))
	r.Generation = tx.Index()
	r.Channel = cluster.GroupID(math.MaxUint32 - used)
	v.Move = Move{Step: v.Move.Step + 1}
}

func putRecovery(tx *fsm.Tx, v *Volume, r *Recovery) (cluster.Errno, []byte) {
	r.reviewHold()
	tx.Set(recoveryKey(r.Volume), appendRecovery(nil, r))
	return cluster.OK, putVolume(tx, v)
}

// StopVolume ends a volume's group and makes the volume an orphan. Each node then keeps its replica
// and offers it. A Grace begins in its pool.
type StopVolume struct {
	VolumeStep
	Awaited []cluster.NodeID
	// Offline means that group 0 was recovered too, and may have missed an earlier recovery of the volume.
	// That one can have continued from any replica, also of a node without a vote, so no offers rule it out.
	Offline bool
}

// Kind implements fsm.Body.
func (*StopVolume) Kind() fsm.Kind { return KindStopVolume }

// AppendTo implements fsm.Body.
func (c *StopVolume) AppendTo(dst []byte) []byte {
	return codec.AppendBool(appendNodes(c.appendStep(dst), c.Awaited), c.Offline)
}

func (c *StopVolume) decode(d *codec.Dec) {
	c.VolumeStep = readStep(d)
	c.Awaited = readNodes(d)
	c.Offline = d.Bool()
}

func (c *StopVolume) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	v, r, e := c.load(tx)
	if e != cluster.OK {
		return e, nil
	}
	if !r.Held {
		r.Kept, r.Released = nil, false
	}
	if !r.Stopped() {
		r.Ended = r.Generation
		r.Manual = r.Held // a proof for this group says nothing about the one before
	}
	r.Manual = r.Manual || c.Offline
	beginGrace(tx, &v)
	replaceGroup(tx, &v, &r)
	v.Voters, v.Adopter = nil, UUID{}
	r.Begun, r.Gap, r.Source, r.Awaited = r.Generation, 0, KeptReplica{}, c.Awaited
	return putRecovery(tx, &v, &r)
}

// OfferReplicas replaces the list of the replicas that a node keeps of a volume. It fails with ENOENT
// or EPERM unless the node is a member.
type OfferReplicas struct {
	VolumeStep
	Node     cluster.NodeID
	Replicas []KeptReplica // their Node and Dismissed are ignored
}

// Kind implements fsm.Body.
func (*OfferReplicas) Kind() fsm.Kind { return KindOfferReplicas }

// AppendTo implements fsm.Body.
func (c *OfferReplicas) AppendTo(dst []byte) []byte {
	return appendReplicas(codec.AppendString(c.appendStep(dst), string(c.Node)), c.Replicas)
}

func (c *OfferReplicas) decode(d *codec.Dec) {
	c.VolumeStep = readStep(d)
	c.Node = cluster.NodeID(d.String(MaxNodeName))
	c.Replicas = readReplicas(d)
}

func (c *OfferReplicas) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	v, r, e := c.load(tx)
	if e == cluster.OK {
		_, e = member(tx, c.Node)
	}
	if e != cluster.OK {
		return e, nil
	}
	r.Kept = r.KeptAfter(c.Node, c.Replicas)
	r.Awaited = slices.DeleteFunc(r.Awaited, func(id cluster.NodeID) bool { return id == c.Node })
	return putRecovery(tx, &v, &r)
}

// ContinueVolume makes a kept replica the only member of a new group, and puts the volume in the
// pool of its node. If the volume has a group, that one ends. The command fails with ENOENT or EPERM
// unless the node is a member.
type ContinueVolume struct {
	VolumeStep
	Source KeptReplica
	Gap    uint32 // is added to Recovery.Gap
}

// Kind implements fsm.Body.
func (*ContinueVolume) Kind() fsm.Kind { return KindContinueVolume }

// AppendTo implements fsm.Body.
func (c *ContinueVolume) AppendTo(dst []byte) []byte {
	return codec.AppendUvarint(appendReplica(c.appendStep(dst), c.Source), uint64(c.Gap))
}

func (c *ContinueVolume) decode(d *codec.Dec) {
	c.VolumeStep = readStep(d)
	c.Source = readReplica(d)
	c.Gap = d.Uvarint32()
}

func (c *ContinueVolume) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	v, r, e := c.load(tx)
	if e != cluster.OK {
		return e, nil
	}
	n, e := member(tx, c.Source.Node)
	if e != cluster.OK {
		return e, nil
	}
	r.Held = true
	r.Manual = r.Manual || !v.Orphaned() || c.Source.Generation < r.Ended
	if !v.Orphaned() || !(View{tx}).Grace(v.Pool).Open() {
		beginGrace(tx, &v)
	}
	if v.Pool != n.Pool { // its clients are there already if group 0 has missed a move
		v.Pool = n.Pool
		beginGrace(tx, &v)
	}
	replaceGroup(tx, &v, &r)
	v.Voters, v.Adopter = []cluster.NodeID{n.ID}, n.Incarnation
	r.Source, r.Awaited = c.Source, nil
	r.Gap = uint32(min(uint64(r.Gap)+uint64(c.Gap), maxGap))
	r.Kept = slices.DeleteFunc(r.Kept, c.Source.Same)
	return putRecovery(tx, &v, &r)
}

// AcceptRecovery ends a hold, and gives up the changes of the kept replicas. It fails with EAGAIN for
// an orphan, and with EEXIST if GivenUp lacks one of Recovery.Rivals.
type AcceptRecovery struct {
	VolumeStep
	GivenUp []KeptReplica
}

// Kind implements fsm.Body.
func (*AcceptRecovery) Kind() fsm.Kind { return KindAcceptRecovery }

// AppendTo implements fsm.Body.
func (c *AcceptRecovery) AppendTo(dst []byte) []byte {
	return appendReplicas(c.appendStep(dst), c.GivenUp)
}

func (c *AcceptRecovery) decode(d *codec.Dec) {
	c.VolumeStep = readStep(d)
	c.GivenUp = readReplicas(d)
}

func (c *AcceptRecovery) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	v, r, e := c.load(tx)
	unnamed := func(k KeptReplica) bool { return !slices.ContainsFunc(c.GivenUp, k.Same) }
	switch {
	case e != cluster.OK:
		return e, nil
	case v.Orphaned():
		return cluster.EAGAIN, nil
	case slices.ContainsFunc(r.Rivals(), unnamed):
		return cluster.EEXIST, nil
	}
	for i := range r.Kept {
		r.Kept[i].Dismissed = true
	}
	r.Held, r.Manual, r.Released = false, false, true
	return putRecovery(tx, &v, &r)
}
