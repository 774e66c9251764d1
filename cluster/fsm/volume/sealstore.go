package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

func sealKey(id uint64) []byte { return codec.AppendUint64([]byte{prefixSeal}, id) }

func storeSeal(tx *fsm.Tx, s *Seal) {
	tx.Set(sealKey(s.ID), appendSeal(nil, s))
	tx.Publish(EventSeal{})
}

func deleteSeal(tx *fsm.Tx, id uint64) {
	tx.Delete(sealKey(id))
	tx.Publish(EventSeal{})
}

// sealState returns the state of a seal, or 0 if it does not exist.
func sealState(r fsm.Reader, id uint64) SealState {
	if id == 0 {
		return 0
	}
	s, _ := View{Reader: r}.Seal(id)
	return s.State
}

func mustParseSeal(key, val []byte) Seal {
	s, ok := parseSeal(key, val)
	if !ok {
		damaged("the seal", s.ID)
	}
	return s
}

// Seal returns a seal, and whether it exists.
func (v View) Seal(id uint64) (Seal, bool) {
	key := sealKey(id)
	val, ok := v.Get(nil, key)
	if !ok {
		return Seal{}, false
	}
	return mustParseSeal(key, val), true
}

// Seals returns the seals in all states, by ID.
func (v View) Seals() (all []Seal) {
	v.Ascend([]byte{prefixSeal}, []byte{prefixSeal + 1}, func(key, val []byte) bool {
		all = append(all, mustParseSeal(key, val))
		return true
	})
	return all
}

// SealOf returns the active seal that covers a, or else a failed seal of a itself.
func (v View) SealOf(a *cluster.Attr) (Seal, bool) {
	if s, ok := v.Seal(a.Seal); ok && s.State.Active() {
		return s, true
	}
	if a.Type != cluster.TypeDirectory {
		return Seal{}, false
	}
	for _, s := range v.Seals() {
		if s.Dir == a.Ino {
			return s, true
		}
	}
	return Seal{}, false
}

// Immutable reports whether an active seal has marked an inode, or the volume is a mirror.
func (v View) Immutable(ino cluster.Ino) bool { return v.UnderSeal(ino) || isMirror(v.Reader) }

// UnderSeal reports whether an active seal has marked an inode.
func (v View) UnderSeal(ino cluster.Ino) bool {
	a, _ := v.Inode(ino)
	return sealState(v.Reader, a.Seal).Active()
}

// SealedAncestor returns the nearest directory, from dir upwards, that an active seal has marked.
// BeginSeal marks the top of its tree, so this finds a seal whose walk has yet to reach dir.
func (v View) SealedAncestor(dir cluster.Ino) (cluster.Attr, bool) {
	for a, ok := v.Inode(dir); ok; a, ok = v.Inode(a.Parent) {
		if sealState(v.Reader, a.Seal).Active() {
			return a, true
		}
		if a.Parent == a.Ino {
			break
		}
	}
	return cluster.Attr{}, false
}

// InSealedTree reports whether a directory has a SealedAncestor.
func (v View) InSealedTree(dir cluster.Ino) bool {
	_, sealed := v.SealedAncestor(dir)
	return sealed
}

// OverlappingSeal returns an active seal of directory dir, of an ancestor or of a descendant.
func (v View) OverlappingSeal(dir cluster.Ino) (Seal, bool) {
	above := v.ancestors(dir)
	for _, s := range slices.Backward(v.Seals()) { // a seal precedes the one that it replaces
		if s.State.Active() && (above[s.Dir] || v.ancestors(s.Dir)[dir]) {
			return s, true
		}
	}
	return Seal{}, false
}

// ancestors returns dir and the directories above it.
func (v View) ancestors(dir cluster.Ino) map[cluster.Ino]bool {
	set := map[cluster.Ino]bool{}
	for a, ok := v.Inode(dir); ok && !set[a.Ino]; a, ok = v.Inode(a.Parent) {
		set[a.Ino] = true
	}
	return set
}

// Unconfirmed returns the nodes whose live writers have not confirmed the state of s.
func (v View) Unconfirmed(s *Seal) (nodes []cluster.NodeID) {
	fsm.LoadWriters(v.Reader, func(w fsm.Writer) bool {
		if !w.Fenced && !slices.Contains(s.Confirmed, w.ID) {
			nodes = append(nodes, w.Node)
		}
		return true
	})
	return nodes
}

// FencedWriters returns how many writers have ever been fenced.
func (v View) FencedWriters() (n uint32) {
	fsm.LoadWriters(v.Reader, func(w fsm.Writer) bool {
		if w.Fenced {
			n++
		}
		return true
	})
	return n
}
