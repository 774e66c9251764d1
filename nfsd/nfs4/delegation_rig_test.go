package nfs4

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// delegates has a Program delegate what is in the volume "main", which is relaxed.
func delegates(c *Config) {
	c.FS = memfs.New(memfs.Options{Volumes: []string{"main", "other"}, Class: cluster.Class{Consistency: cluster.Relaxed, Copies: 1}})
	c.Delegate = func(v vfs.Volume) bool { return v.Name == "main" }
}

// delegRig is a client that answers callbacks, and has a file in "main" that nobody has open.
func delegRig(t *testing.T, change func(*Config)) (r *rig, s *sess, cb *cbClient, root, fh []byte) {
	r, s, cb = cbRig(t, func(c *Config) {
		delegates(c)
		if change != nil {
			change(c)
		}
	})
	r.run()
	root = s.root()
	o := s.mustOpen(root, openHow{create: true, name: "f"})
	s.do(putfh(o.fh), writeOp(o.sid, 0, proto.FileSync, []byte("content"))).is(proto.OK)
	s.do(putfh(o.fh), closeOp(o.sid)).is(proto.OK)
	return r, s, cb, root, o.fh
}

// another is a second client of the Program, with callbacks of its own.
func (r *rig) another(name string) (*sess, *cbClient) {
	cb := &cbClient{slots: map[uint32]uint32{}}
	old := r.callbacks
	r.callbacks = []oncrpc.Program{cb.program()}
	defer func() { r.callbacks = old }()
	return r.newSession(name), cb
}

// A delegated is what an OPEN said of delegations.
type delegated struct {
	kind, why uint32
	sid       state.Stateid // of the delegation
	open      state.Stateid
	noOpen    bool // OPEN4_RESULT_NO_OPEN_STATEID
}

// openFor opens dir/name and returns what is said of delegations.
func (s *sess) openFor(dir []byte, h openHow) (d delegated, st proto.Status) {
	s.t.Helper()
	if h.owner == "" {
		h.owner = "owner"
	}
	st, x := s.one(dir, proto.OpOpen, openOp(s.clientID, h))
	if st != proto.OK {
		return d, st
	}
	return s.opened(x), proto.OK
}

// contested checks that what another client does is put off for as long as a delegation
// of fh is not returned, and that its holder is told. Until then it is good: use makes use of it.
func (s *sess) contested(cb *cbClient, sid state.Stateid, fh []byte, do func() proto.Status, use func()) {
	s.t.Helper()
	if st := do(); st != proto.ErrDelay {
		s.t.Fatalf("%v while it is delegated", st)
	}
	until(s.t, "the holder is told", func() bool { return cb.recalled(sid) })
	use()
	if st := do(); st != proto.ErrDelay {
		s.t.Fatalf("%v while it is recalled", st)
	}
	use()
	s.do(putfh(fh), delegreturnOp(sid)).is(proto.OK)
	if st := do(); st != proto.OK {
		s.t.Fatalf("%v when it has been returned", st)
	}
}

func (s *sess) opened(x *xdr.Decoder) (d delegated) {
	d.open = state.DecodeStateid(x)
	x.FixedOpaque(4 + 8 + 8)
	d.noOpen = x.Uint32()&proto.OpenResultNoOpenStateid != 0
	decodeBitmap(x)
	switch d.kind = x.Uint32(); d.kind {
	case proto.OpenDelegateRead, proto.OpenDelegateWrite, proto.OpenDelegateWriteAttrsDeleg:
		d.sid = state.DecodeStateid(x)
		x.FixedOpaque(4)
		if d.kind != proto.OpenDelegateRead {
			if x.Uint32() != proto.LimitSize || x.Uint64() != 0 {
				s.t.Fatal("data may be left behind when the file is closed")
			}
		}
		x.FixedOpaque(3 * 4)
		x.Opaque(10)
	case proto.OpenDelegateNoneExt:
		if d.why = x.Uint32(); d.why == proto.WNDContention || d.why == proto.WNDResource {
			x.Bool()
		}
	}
	if x.Err() != nil {
		s.t.Fatal(x.Err())
	}
	return d
}

// mustDelegate opens dir/name for reading and gets a delegation; the open is closed.
func (s *sess) mustDelegate(dir []byte, name string, fh []byte) state.Stateid {
	s.t.Helper()
	d, st := s.openFor(dir, openHow{name: name, access: proto.ShareAccessRead})
	if st != proto.OK || d.kind != proto.OpenDelegateRead {
		s.t.Fatalf("%v %+v", st, d)
	}
	s.do(putfh(fh), closeOp(d.open)).is(proto.OK)
	return d.sid
}

func delegreturnOp(sid state.Stateid) op { return stateidOp(proto.OpDelegreturn, nil, sid, nil) }

// claimCur opens with CLAIM_DELEG_CUR_FH, or CLAIM_DELEGATE_CUR of a name.
func claimCur(clientID uint64, owner string, access uint32, sid state.Stateid, name string) op {
	h := openHow{owner: owner, access: access, claim: proto.ClaimDelegCurFH, delegation: sid, name: name}
	if name != "" {
		h.claim = proto.ClaimDelegateCur
	}
	return openOp(clientID, h)
}

func (c *cbClient) recalled(sid state.Stateid) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.recalls, sid)
}
