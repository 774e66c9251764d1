package registry

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A MovePhase is a stage of a volume's move to another pool.
type MovePhase uint8

// The phases of a move, in order. Their numbers are stored.
const (
	MoveNone      MovePhase = iota
	MoveCopying             // From serves the volume, and the nodes of To get replicas
	MoveSwitching           // the front-ends of From hold requests; the move can still return to MoveCopying
	MoveFencing             // the writers and clients of From lose their state; there is no way back
	MoveFinishing           // To serves the volume, and the nodes of From leave its group
)

// String returns "none", "copying", "switching", "fencing" or "finishing".
func (p MovePhase) String() string {
	if p > MoveFinishing {
		return "unknown"
	}
	return [...]string{"none", "copying", "switching", "fencing", "finishing"}[p]
}

// A Move is the state of a volume's move to another pool.
type Move struct {
	Phase    MovePhase
	From, To string       // empty in MoveNone
	Force    bool         // clients' locks do not delay the move, and are lost
	Since    cluster.Time // when Phase began
	Step     uint32       // counts the changes of this record over all moves of the volume
}

// Paused reports whether no front-end may serve the volume.
func (m Move) Paused() bool { return m.Phase == MoveSwitching || m.Phase == MoveFencing }

// Undecided reports whether the move has begun and can still be cancelled.
func (m Move) Undecided() bool { return m.Phase == MoveCopying || m.Phase == MoveSwitching }

// Involves reports whether the nodes of a pool may be members of the volume's group.
func (v *Volume) Involves(pool string) bool {
	return pool == v.Pool || v.Move.Phase != MoveNone && (pool == v.Move.From || pool == v.Move.To)
}

// Orphaned reports whether a recovery has left the volume without a group. No node opens it
// until one that has kept a replica adopts it.
func (v *Volume) Orphaned() bool { return len(v.Voters) == 0 }

// MoveVolume starts a move or changes its phase. It fails with ECONFLICT unless Step is the
// volume's Move.Step, with EINVAL if Phase cannot follow the current one, and with the errors of
// DeleteVolume. Entering MoveFinishing before MoveFencing cancels the move: From and To are
// exchanged, so that the nodes of the former target leave the group.
type MoveVolume struct {
	ID    cluster.VolumeID
	Step  uint32
	Phase MovePhase
	To    string // only for the start of a move
	Force bool   // only for MoveCopying
}

// Kind implements fsm.Body.
func (*MoveVolume) Kind() fsm.Kind { return KindMoveVolume }

// AppendTo implements fsm.Body.
func (c *MoveVolume) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendUvarint(dst, uint64(c.ID)), uint64(c.Step))
	return codec.AppendBool(codec.AppendString(append(dst, uint8(c.Phase)), c.To), c.Force)
}

func (c *MoveVolume) decode(d *codec.Dec) {
	c.ID, c.Step = cluster.VolumeID(d.Uvarint32()), d.Uvarint32()
	if c.Phase = MovePhase(d.Uint8()); c.Phase > MoveFinishing {
		d.FailUnknown()
	}
	c.To, c.Force = d.String(MaxPoolName), d.Bool()
}

func (c *MoveVolume) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	v, e := unpurged(tx, c.ID)
	if e != cluster.OK {
		return e, nil
	}
	m := &v.Move
	if m.Step != c.Step {
		return cluster.ECONFLICT, nil
	}
	switch {
	case m.Phase == MoveNone && c.Phase == MoveCopying && c.To != v.Pool && validPool(c.To) && !v.Orphaned():
		m.From, m.To, m.Force = v.Pool, c.To, c.Force
	case m.Undecided() && c.Phase == MoveCopying:
		m.Force = c.Force
	case m.Undecided() && c.Phase == MoveFinishing:
		m.From, m.To = m.To, m.From
	case m.Undecided() && c.Phase == m.Phase+1:
	case m.Phase == MoveFencing && c.Phase == MoveFinishing:
		v.Pool = m.To
	case m.Phase == MoveFinishing && c.Phase == MoveNone:
		m.From, m.To, m.Force = "", "", false
	default:
		return cluster.EINVAL, nil
	}
	m.Phase, m.Since = c.Phase, tx.Time()
	m.Step++
	return cluster.OK, putVolume(tx, &v)
}

// AdoptVolume decides which replica of a volume continues after a recovery, and ends any move.
// Without a Node, it makes the volume an orphan. Otherwise the node's replica becomes the only
// one, and the volume joins the node's pool. That fails with EEXIST unless the volume is an
// orphan, or this incarnation of the node has adopted it already.
type AdoptVolume struct {
	ID   cluster.VolumeID
	Node cluster.NodeID
}

// Kind implements fsm.Body.
func (*AdoptVolume) Kind() fsm.Kind { return KindAdoptVolume }

// AppendTo implements fsm.Body.
func (c *AdoptVolume) AppendTo(dst []byte) []byte {
	return codec.AppendString(codec.AppendUvarint(dst, uint64(c.ID)), string(c.Node))
}

func (c *AdoptVolume) decode(d *codec.Dec) {
	c.ID, c.Node = cluster.VolumeID(d.Uvarint32()), cluster.NodeID(d.String(MaxNodeName))
}

func (c *AdoptVolume) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	v, e := unpurged(tx, c.ID)
	if e != cluster.OK {
		return e, nil
	}
	if c.Node == "" {
		v.Voters, v.Adopter = nil, UUID{}
	} else {
		n, e := member(tx, c.Node)
		switch {
		case e != cluster.OK:
			return e, nil
		case v.Orphaned():
			v.Voters, v.Adopter, v.Pool = []cluster.NodeID{n.ID}, n.Incarnation, n.Pool
		case v.Adopter == n.Incarnation:
			return cluster.OK, nil
		default:
			return cluster.EEXIST, nil
		}
	}
	v.Move = Move{Step: v.Move.Step + 1}
	return cluster.OK, putVolume(tx, &v)
}

// hasPlacement reports whether a volume's record needs the fields of appendPlacement.
func (v *Volume) hasPlacement() bool { return v.Pool != "" || v.Move.Step > 0 }

func appendPlacement(dst []byte, v *Volume) []byte {
	m := &v.Move
	dst = append(codec.AppendString(dst, v.Pool), uint8(m.Phase))
	dst = codec.AppendBool(codec.AppendString(codec.AppendString(dst, m.From), m.To), m.Force)
	dst = codec.AppendUvarint(codec.AppendVarint(dst, int64(m.Since)), uint64(m.Step))
	return append(dst, v.Adopter[:]...)
}

func readPlacement(d *codec.Dec, v *Volume) {
	m := &v.Move
	v.Pool, m.Phase = d.String(MaxPoolName), MovePhase(d.Uint8())
	m.From, m.To, m.Force = d.String(MaxPoolName), d.String(MaxPoolName), d.Bool()
	m.Since, m.Step = cluster.Time(d.Varint()), d.Uvarint32()
	copy(v.Adopter[:], d.Fixed(len(v.Adopter)))
}
