package nfs4

import (
	"bytes"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

const xorWrite = proto.ShareAccessWrite | proto.ShareAccessWantOpenXorDelegation

// createOps creates dir/name as Linux does for O_EXCL.
func (s *sess) createOps(dir []byte, name string, access, deny uint32) []op {
	how := openHow{owner: "owner", create: true, mode: proto.Exclusive41, name: name, access: access, deny: deny}
	return []op{putfh(dir), openOp(s.clientID, how), simple(proto.OpGetfh)}
}

// takeCreated decodes the results of createOps.
func (s *sess) takeCreated(r *reply) (d delegated, fh []byte) {
	s.t.Helper()
	r.ok(proto.OpPutfh)
	d = s.opened(r.ok(proto.OpOpen))
	if d.noOpen != (d.open == state.Anonymous) {
		s.t.Fatalf("the flag NO_OPEN_STATEID contradicts the stateid: %+v", d)
	}
	return d, bytes.Clone(r.ok(proto.OpGetfh).Opaque(128))
}

func (s *sess) createFor(dir []byte, name string, access uint32) (delegated, []byte) {
	s.t.Helper()
	return s.takeCreated(s.do(s.createOps(dir, name, access, 0)...))
}

// stateKinds returns the kinds of a file's recorded states, in ascending order.
func (r *rig) stateKinds(fh []byte) (kinds []vfs.StateKind) {
	r.t.Helper()
	for _, s := range r.states(fh) {
		kinds = append(kinds, s.Kind)
	}
	slices.Sort(kinds)
	return kinds
}

// otherNode returns a running front-end of another identity.
func (w *world) otherNode() *rig {
	e := newRig(w.t, func(c *Config) {
		delegates(c)
		c.FS, c.Identity, c.Epoch, c.ServerOwner = w.fs, 2, 1, "other"
	})
	e.run()
	return e
}

func TestCreateRecordsDelegation(t *testing.T) {
	open, deleg := vfs.StateOpen, vfs.StateDelegation
	for name, c := range map[string]struct {
		access, deny uint32
		want         []vfs.StateKind
	}{
		"with an open":       {proto.ShareAccessWrite, 0, []vfs.StateKind{open, deleg}},
		"instead of an open": {xorWrite, 0, []vfs.StateKind{deleg}},
		"share reservation":  {xorWrite, proto.ShareDenyWrite, []vfs.StateKind{open, deleg}},
		"not wanted":         {xorWrite | proto.ShareAccessWantNoDeleg, 0, []vfs.StateKind{open}},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			w, s, _, root, _ := delegWorld(t)
			before := w.fnc.calls.Load()
			d, fh := s.takeCreated(s.do(s.createOps(root, "new", c.access, c.deny)...))
			if n := w.fnc.calls.Load() - before; n != 1 {
				t.Errorf("%d commits, want 1", n)
			}
			if got := w.r.stateKinds(fh); !slices.Equal(got, c.want) {
				t.Errorf("recorded %v, want %v", got, c.want)
			}
			if d.noOpen == slices.Contains(c.want, open) || (d.kind == proto.OpenDelegateWrite) != slices.Contains(c.want, deleg) {
				t.Fatalf("the reply %+v does not match the records %v", d, c.want)
			}
			if !d.noOpen {
				s.do(putfh(fh), closeOp(d.open)).is(proto.OK)
			}
			if d.kind == proto.OpenDelegateWrite {
				s.do(putfh(fh), writeOp(d.sid, 0, proto.Unstable, []byte("data")), delegreturnOp(d.sid)).is(proto.OK)
			}
			if f, _ := w.fs.ParseHandle(fh); len(w.r.states(fh)) != 0 || w.fnc.opens[f] != 0 {
				t.Errorf("%v and %d references remain", w.r.states(fh), w.fnc.opens[f])
			}
		})
	}
}

func TestCreateOfExistingFileKeepsOpen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _, root, fhs := delegWorld(t, "f")
		w.otherNode().newSession("b").mustOpen(root, openHow{name: "f"})
		d, st := s.openFor(root, openHow{create: true, name: "f", access: xorWrite})
		if st != proto.OK || d.noOpen || d.kind != proto.OpenDelegateNone || len(w.r.recorded(fhs["f"])) != 0 {
			t.Errorf("got %v and %+v, want an open without a delegation", st, d)
		}
	})
}

// A failingOpenFS refuses the next reference to a file.
type failingOpenFS struct {
	vfs.FS
	fail bool
}

func (f *failingOpenFS) Open(r *vfs.Request, x vfs.File) error {
	if f.fail {
		f.fail = false
		return cluster.EAGAIN
	}
	return f.FS.Open(r, x)
}

// Nobody could recall a delegation that is recorded but was not granted.
func TestUngrantedDelegationIsDeleted(t *testing.T) {
	for name, access := range map[string]uint32{"with an open": proto.ShareAccessWrite, "instead of an open": xorWrite} {
		bubble.Run(t, name, func(t *testing.T) {
			fs := &failingOpenFS{}
			r, s, _, root, _ := delegRig(t, func(c *Config) { writes(c); fs.FS, c.FS = c.FS, fs })
			fs.fail = true
			rep := s.do(s.createOps(root, "new", access, 0)...)
			if access == xorWrite {
				if d, fh := s.takeCreated(rep); d.noOpen || !slices.Contains(r.stateKinds(fh), vfs.StateOpen) {
					t.Errorf("got %+v and the records %v, want a recorded open", d, r.stateKinds(fh))
				}
			}
			// The OPEN may have fallen back to an open and an ordinary delegation.
			err := fs.ClientStates(vfs.NewRequest(t.Context(), vfs.Cred{}), s.clientID, func(f vfs.File, st vfs.State) bool {
				if st.Kind == vfs.StateDelegation && r.p.state.Again(r.p.state.Client(s.clientID), st.Other, f) == nil {
					t.Errorf("the delegation %x is recorded but unknown", st.Other)
				}
				return true
			})
			if err != nil || fs.fail {
				t.Errorf("got %v, and the fault was used: %v", err, !fs.fail)
			}
		})
	}
}

func TestCreatedDelegationRecalledFromOtherNode(t *testing.T) {
	for name, failover := range map[string]bool{"same front-end": false, "after a failover": true} {
		bubble.Run(t, name, func(t *testing.T) {
			w, s, cb, root, _ := delegWorld(t)
			d, fh := s.createFor(root, "new", xorWrite)
			if failover {
				w.takeover(s)
				s.compound(bindOp(s.id, proto.CDFCForeOrBoth)).is(proto.OK)
			}
			w.r.run()
			b := w.otherNode().newSession("b")
			open := func() proto.Status {
				_, st := b.openFor(root, openHow{name: "new", access: proto.ShareAccessRead})
				return st
			}
			if st := open(); st != proto.ErrDelay {
				t.Fatalf("OPEN of a delegated file: %v", st)
			}
			until(t, "the delegation is recalled", func() bool { return cb.recalled(d.sid) })
			s.ends(proto.OK, putfh(fh), claimCur(s.clientID, "owner", proto.ShareAccessWrite, d.sid, ""))
			s.ends(proto.OK, putfh(fh), writeOp(d.sid, 0, proto.Unstable, []byte("dirty")), delegreturnOp(d.sid))
			if st := open(); st != proto.OK {
				t.Fatalf("OPEN after the return: %v", st)
			}
			if st, x := b.one(fh, proto.OpRead, readOp(state.Anonymous, 0, 9)); st != proto.OK || !x.Bool() || string(x.Opaque(9)) != "dirty" {
				t.Errorf("the holder's data is missing: %v", st)
			}
			if got := w.r.stateKinds(fh); !slices.Equal(got, []vfs.StateKind{vfs.StateOpen}) {
				t.Errorf("recorded %v, want the claimed open", got)
			}
		})
	}
}

func TestCreatedDelegationSurvivesUnlinkAndFailover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _, root, _ := delegWorld(t)
		d, fh := s.createFor(root, "new", xorWrite)
		s.do(putfh(root), named(proto.OpRemove, "new")).is(proto.OK)
		w.takeover(s)
		s.ends(proto.OK, putfh(fh), writeOp(d.sid, 0, proto.FileSync, []byte("x")))
		s.ends(proto.OK, putfh(fh), delegreturnOp(d.sid))
		s.ends(proto.ErrStale, putfh(fh), getattr(proto.AttrSize))
	})
}

// The front-end fails after the Create has committed, and the client repeats its OPEN.
func TestCreatedDelegationReplayed(t *testing.T) {
	for name, c := range map[string]struct {
		access   uint32
		recalled bool
		want     []vfs.StateKind
	}{
		"with an open":        {proto.ShareAccessWrite, false, []vfs.StateKind{vfs.StateOpen, vfs.StateDelegation}},
		"instead of an open":  {xorWrite, false, []vfs.StateKind{vfs.StateDelegation}},
		"recalled in between": {xorWrite, true, []vfs.StateKind{vfs.StateOpen, vfs.StateDelegation}},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			w, s, _, root, _ := delegWorld(t)
			w.fnc.after.Store(w.fnc.calls.Load() + 1)
			ops := s.lost(s.createOps(root, "new", c.access, 0)...)
			w.takeover(s)
			if c.recalled {
				w.r.newSession("b").ends(proto.ErrDelay, putfh(root), named(proto.OpRemove, "new"))
			}
			d, fh := s.takeCreated(seqDone(s.again(ops...)))
			if got := w.r.stateKinds(fh); !slices.Equal(got, c.want) {
				t.Errorf("recorded %v, want %v", got, c.want)
			}
			sid := d.sid
			if (d.kind == proto.OpenDelegateWrite) == c.recalled || d.noOpen == slices.Contains(c.want, vfs.StateOpen) {
				t.Fatalf("got %+v", d)
			} else if c.recalled {
				sid = d.open
			}
			s.ends(proto.OK, putfh(fh), writeOp(sid, 0, proto.FileSync, []byte("x")))
		})
	}
}

// The record of a new file's delegation lacks the change attribute of the grant. After a failover,
// another client's GETATTR must not take that for a change and advance the modification time.
func TestCreatedDelegationKeepsMtimeAfterFailover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, cb, root, _ := delegWorld(t)
		_, fh := s.createFor(root, "new", xorWrite)
		change := attrValue(t, s, fh, proto.AttrChange).Uint64()
		cb.holds = &fattr{change: change}
		w.takeover(s)
		s.compound(bindOp(s.id, proto.CDFCForeOrBoth)).is(proto.OK)
		b, _ := w.r.another("b")
		if got := attrValue(t, b, fh, proto.AttrChange).Uint64(); got != change || cb.executed() == 0 {
			t.Errorf("change attribute %d after %d callbacks, want %d after one", got, cb.executed(), change)
		}
	})
}
