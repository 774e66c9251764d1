package vfs

import (
	"errors"
	"iter"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// ResultFS is the part of FS that tells which results are stored for retransmitted requests.
type ResultFS interface {
	// Executed reports whether f's volume has a result of the first mutating call of
	// the request with origin o. A Create that has failed with EEXIST does not count.
	Executed(r *Request, f File, o Origin) (bool, error)
	// Sessions yields the sessions with results whose ids start with prefix, once per
	// volume, according to this node's applied state.
	Sessions(prefix []byte) iter.Seq[[16]byte]
}

// Executed implements ResultFS.
func (s *System) Executed(r *Request, f File, o Origin) (bool, error) {
	// A new request needs a new read index, which covers all that r has seen.
	probe := NewRequest(r.ctx, r.cred)
	probe.SetTrace(r.trace)
	probe.SetOrigin(o, true)
	if f.IsControlDir() {
		f = f.At(0)
	}
	c, err := s.begin(probe, f)
	if f == Root || !f.Live() || errors.Is(err, cluster.ESTALE) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	result, ok, err := c.stored()
	return ok && !isNameTaken(result), err
}

// isNameTaken reports whether s is the EEXIST of a Create. That has changed nothing, and may be
// followed by a step that truncates the file (proposeCreate), so the request's checks still apply.
func isNameTaken(s fsm.StoredResult) bool {
	_, err := fsm.SplitResult(s.Result)
	return volume.IsCreate(s.Kind) && errors.Is(err, cluster.EEXIST)
}

// Sessions implements ResultFS.
func (s *System) Sessions(prefix []byte) iter.Seq[[16]byte] {
	return func(yield func([16]byte) bool) {
		for _, m := range s.list() {
			for id := range fsm.Sessions(m.View.Reader, prefix) {
				if !yield(id) {
					return
				}
			}
		}
	}
}

// ReopenFS is the part of FS that tells from the stored results whether a client has just opened an existing file with Create.
type ReopenFS interface {
	// Reopened reports whether a Create of a session whose id starts with prefix has found
	// the file f, and no Setattr of those sessions has changed f since.
	Reopened(r *Request, f File, prefix []byte) (bool, error)
}

// Reopened implements ReopenFS. It reads all results of those sessions.
func (s *System) Reopened(r *Request, f File, prefix []byte) (bool, error) {
	m := (*s.mounts.Load())[f.Volume]
	if m == nil || !f.Live() {
		return false, nil
	}
	if err := m.replica.strict(r); err != nil {
		return false, err
	}
	var found, changed uint64 // the file's newest change attribute in each kind of result
	fsm.Results(m.View.Reader, prefix, func(stored fsm.StoredResult) {
		body, err := fsm.SplitResult(stored.Result)
		switch {
		case err != nil:
		case volume.IsCreate(stored.Kind):
			res, err := volume.DecodeCreateResult(body)
			if err == nil && !res.Created && res.Attr.Ino == f.Ino {
				found = max(found, res.Attr.Change)
			}
		case stored.Kind == volume.KindSetAttr:
			res, err := volume.DecodeAttrResult(body)
			if err == nil && res.Attr.Ino == f.Ino {
				changed = max(changed, res.Attr.Change)
			}
		}
	})
	return found != 0 && found >= changed, nil
}

// SlotFS is the part of FS that tells which request has used a slot last.
type SlotFS interface {
	// LastInSlot returns the origin of the last request that changed f's volume under the
	// Session and Slot of o, if there was one.
	LastInSlot(r *Request, f File, o Origin) (last Origin, found bool, err error)
}

// LastInSlot implements SlotFS.
func (s *System) LastInSlot(r *Request, f File, o Origin) (_ Origin, found bool, _ error) {
	m := (*s.mounts.Load())[f.Volume]
	if m == nil || !f.Live() && !f.IsControlDir() {
		return Origin{}, false, nil
	}
	if err := m.replica.strict(r); err != nil {
		return Origin{}, false, err
	}
	o.Seq, o.Sum, found = fsm.LoadSlot(m.View.Reader, o.Session, o.Slot)
	return o, found, nil
}
