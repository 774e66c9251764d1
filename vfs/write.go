package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A write is a call of Write that has been admitted.
type write struct {
	call
	terms writeTerms
	class cluster.Class
	off   uint64
	data  []byte
}

// writeTerms holds all that the puts and the command of a write depend on, apart from its data and its origin.
// Only writes with equal terms are joined, so none of them gains the rights or avoids the fence of another.
type writeTerms struct {
	ino      Ino
	session  *writer.Session
	client   [16]byte // Origin.Session. A client takes all of a transition for its own change.
	user     ioqueue.User
	kill     setIDKill
	layout   WriteLayout
	reserved bool // it writes to a reservation, and so may exceed the watermark
	tracked  bool // it records its transition
}

// regularMount returns the volume and attributes of the regular file f.
func (s *System) regularMount(r *Request, f File) (*mount, Attr, error) {
	if f == Root {
		return nil, Attr{}, cluster.EISDIR
	}
	m, err := s.mount(f)
	if err != nil {
		return nil, Attr{}, err
	}
	a, err := m.inodes.regular(r, f)
	return m, a, err
}

// Write implements FS.
func (s *System) Write(r *Request, f File, off uint64, p []byte) (Verifier, error) {
	if f == Root {
		return 0, cluster.EISDIR
	}
	c, err := s.begin(r, f)
	if err != nil {
		return 0, err
	}
	if err := c.write(f, off, p); err != nil {
		return 0, err
	}
	return c.m.verifier(), nil
}

// write admits a write and commits it, unless it was executed before.
func (c *call) write(f File, off uint64, p []byte) error {
	m, r, n := c.m, c.r, uint64(len(p))
	if r.repeatable && m.replica.noQuorum.Load() {
		return ErrNoQuorum
	}
	r.repeatable = false // a write that has begun is never abandoned
	if _, done, err := c.executed(volume.KindCommitExtents); done {
		return err
	}
	a, err := m.inodes.regular(r, f)
	if err != nil {
		return err
	}
	if m.View.InTrash(&a) { // the write would change what an undo returns
		if err := m.inodes.admitChange(r, f); err != nil {
			return err
		}
	}
	if off > cluster.MaxFileSize || n > cluster.MaxFileSize-off {
		return cluster.EFBIG
	}
	if n == 0 {
		return nil
	}
	if err := m.admission.quota(r, &a, off, n); err != nil {
		return err
	}
	reserved, err := m.admission.capacity(r, &a, off, n)
	if err != nil {
		return err
	}
	session, err := m.proposer.leasedSession(r)
	if err != nil {
		return err
	}
	m.recentWrites.noteWriter(r, &a, off)
	terms := writeTerms{
		ino: a.Ino, session: session, client: c.origin.Session, user: r.user(), kill: killFor(&r.cred, &a),
		layout: r.layout, reserved: reserved, tracked: r.atomic.track,
	}
	return m.joiner.write(&write{call: *c, terms: terms, class: a.Class, off: off, data: p})
}

// Commit implements FS.
func (s *System) Commit(r *Request, f File) (Verifier, error) {
	if !f.Live() {
		return 0, s.admitReader(r, f, false)
	}
	m, _, err := s.regularMount(r, f)
	if err != nil {
		return 0, err
	}
	return m.verifier(), nil
}

// verifier returns the volume's write verifier. It is the same on all nodes, and only a recovery changes it.
//
// Nodes of release 0.6 and earlier buffer writes, and put their writer's id, which is never 0, into the upper half
// of their verifiers. A client that has lost such a node therefore sees another verifier, and resends its writes.
func (m *mount) verifier() Verifier { return Verifier(uint32(m.Generation + 1)) }
