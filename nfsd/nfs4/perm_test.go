package nfs4

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// modifications returns every way to modify the current file under a stateid.
func modifications(o opened) map[string][]op {
	span := func(e *xdr.Encoder) { e.Uint64(0); e.Uint64(1) }
	clone := func(e *xdr.Encoder) { o.sid.Encode(e); e.Uint64(0); e.Uint64(1 << 20); e.Uint64(0) }
	return map[string][]op{
		"WRITE":      {putfh(o.fh), writeOp(o.sid, 0, proto.FileSync, []byte("x"))},
		"SETATTR":    {putfh(o.fh), setSize(o.sid, 1)},
		"ALLOCATE":   {putfh(o.fh), stateidOp(proto.OpAllocate, nil, o.sid, span)},
		"DEALLOCATE": {putfh(o.fh), stateidOp(proto.OpDeallocate, nil, o.sid, span)},
		"CLONE":      {putfh(o.fh), simple(proto.OpSavefh), stateidOp(proto.OpClone, nil, o.sid, clone)},
	}
}

// Users who share an open-owner share its stateid, but not each other's access.
func TestSharedOpenOwner(t *testing.T) {
	const owner, reader, stranger = 7, 8, 9
	for _, takeover := range []bool{false, true} {
		t.Run(fmt.Sprint("takeover=", takeover), func(t *testing.T) {
			w := newWorld(t)
			s := w.r.newSession("a")
			root := s.root()
			s.do(putfh(root), setMode(0o777)).is(proto.OK)
			s.cred = user(owner)
			o := s.mustOpen(root, openHow{create: true, name: "f"})
			s.do(putfh(o.fh), setMode(0o444)).is(proto.OK)
			s.cred = user(reader)
			o = s.mustOpen(root, openHow{name: "f", access: proto.ShareAccessRead})
			if takeover {
				w.takeover(s)
			}
			for _, uid := range []uint32{reader, stranger, owner} {
				s.cred = user(uid)
				want := proto.ErrAccess
				if uid == owner {
					want = proto.OK
				}
				for name, ops := range modifications(o) {
					if got := s.do(ops...).status; got != want {
						t.Errorf("%s by user %d: got %v, want %v", name, uid, got, want)
					}
				}
			}
			// A chmod does not affect access that was already granted.
			s.cred = user(reader)
			s.do(putfh(o.fh), readOp(o.sid, 0, 1)).is(proto.OK)
			s.cred = user(owner)
			s.do(putfh(o.fh), setMode(0)).is(proto.OK)
			s.cred = user(reader)
			s.do(putfh(o.fh), readOp(o.sid, 0, 1)).is(proto.OK)
			s.cred = user(10)
			s.do(putfh(o.fh), readOp(o.sid, 0, 1)).is(proto.ErrAccess)
		})
	}
}

// CLAIM_PREVIOUS checks no permission, so it must not grant any.
func TestReclaimByAnotherUser(t *testing.T) {
	w := newWorld(t)
	s := w.r.mount(w.r.dial(), "a", 1)
	o := s.mustOpen(s.root(), openHow{create: true, name: "f"})
	w.takeover(s)
	s.cred = user(8)
	o = s.mustOpen(o.fh, openHow{claim: proto.ClaimPrevious})
	s.do(modifications(o)["WRITE"]...).is(proto.ErrAccess)
}

func TestExclusiveCreateByAnotherUser(t *testing.T) {
	for _, mode := range []uint32{proto.Exclusive, proto.Exclusive41} {
		s := newRig(t, nil).newSession("a")
		root := s.root()
		how := openHow{create: true, name: "f", mode: mode, verifier: 42}
		s.mustOpen(root, how)
		s.cred = user(8)
		if _, st := s.tryOpen(root, how); st != proto.ErrExist {
			t.Errorf("create mode %d: got %v, want %v", mode, st, proto.ErrExist)
		}
	}
}

// After a takeover a slot's stored result is not tied to a user.
func TestCreateReplayedByAnotherUser(t *testing.T) {
	w := newWorld(t)
	s := w.r.newSession("a")
	root := s.root()
	how := openHow{create: true, name: "f", mode: proto.Guarded}
	s.mustOpen(root, how)
	w.takeover(s)
	s.seq[s.slot]--
	s.cred = user(8)
	if _, st := s.tryOpen(root, how); st != proto.ErrAccess {
		t.Errorf("got %v, want %v", st, proto.ErrAccess)
	}
}

// Without search permission READDIR shows only what getdents(2) shows.
func TestReaddirWithoutSearchPermission(t *testing.T) {
	s := newRig(t, nil).newSession("a")
	root := s.root()
	s.mustOpen(root, openHow{create: true, name: "f"})
	s.do(putfh(root), setMode(0o744)).is(proto.OK)
	s.cred = user(8)
	for attr, want := range map[int]proto.Status{
		proto.AttrFilehandle: proto.ErrAccess, proto.AttrSize: proto.ErrAccess,
		proto.AttrType: proto.OK, proto.AttrFileid: proto.OK,
	} {
		if st, _ := s.one(root, proto.OpReaddir, readdirOp(0, 4096, attr)); st != want {
			t.Errorf("attribute %d: got %v, want %v", attr, st, want)
		}
	}
	st, d := s.one(root, proto.OpReaddir,
		readdirOp(0, 4096, proto.AttrType, proto.AttrSize, proto.AttrRdattrError, proto.AttrFilehandle))
	if st != proto.OK {
		t.Fatal(st)
	}
	d.FixedOpaque(8 + 4 + 8) // verifier, list marker, cookie
	name := d.String(10)
	if got, _ := decodeBitmap(d); name != "f" || got != attrSet(proto.AttrType, proto.AttrRdattrError) {
		t.Fatalf("entry %q has attributes %x, want f with type and rdattr_error", name, got)
	}
	d.FixedOpaque(4 + 4) // length, type
	if got := proto.Status(d.Uint32()); got != proto.ErrAccess {
		t.Errorf("rdattr_error is %v, want %v", got, proto.ErrAccess)
	}
}

func TestRefusedOpenDoesNotTruncate(t *testing.T) {
	const read, write = proto.ShareAccessRead, proto.ShareAccessWrite
	for name, c := range map[string]struct {
		mode         uint32
		firstDeny    uint32 // of an earlier open for reading
		access, deny uint32
		want         proto.Status
	}{
		"no read permission":      {0o222, 0, read, 0, proto.ErrAccess},
		"reading is denied":       {0o666, read, read, 0, proto.ErrShareDenied},
		"writing is denied":       {0o666, write, read, write, proto.ErrShareDenied},
		"denies an existing open": {0o666, 0, write, read, proto.ErrShareDenied},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			s := r.newSession("a")
			root := s.root()
			o := s.mustOpen(root, openHow{create: true, name: "f"})
			s.do(putfh(o.fh), setSize(state.Anonymous, 4), setMode(c.mode), closeOp(o.sid)).is(proto.OK)
			s.mustOpen(root, openHow{name: "f", owner: "first", access: read, deny: c.firstDeny})
			s.cred = user(8)
			_, st := s.tryOpen(root, openHow{create: true, truncate: true, name: "f", access: c.access, deny: c.deny})
			a, err := r.fs.Getattr(rootRequest(t), mustFile(t, r, o.fh))
			if err != nil || st != c.want || a.Size != 4 {
				t.Errorf("got %v and size %d (%v), want %v and size 4", st, a.Size, err, c.want)
			}
		})
	}
}

// A COPY of a whole file that would exceed the maximum size writes nothing.
func TestCopyBeyondMaximumSize(t *testing.T) {
	r, gate := copyRig(t, nil)
	c := r.mounted(client.Options{})
	src, dst := file(t, c, "main", "src"), file(t, c, "other", "dst")
	fill(t, src, 0, 2<<20)
	before := gate.writes.Load()
	_, err := dst.CopyRange(soon(t), cluster.MaxFileSize-1<<20, src, 0, 0, true)
	if n := gate.writes.Load() - before; err == nil || n != 0 {
		t.Errorf("got error %v after %d writes, want an error and none", err, n)
	}
}
