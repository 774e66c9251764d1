package nfs4

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// What OPEN says of delegations (RFC 8881 §18.16.3).
func TestDelegationOffer(t *testing.T) {
	const read, write = proto.ShareAccessRead, proto.ShareAccessWrite
	const none, ext, deleg = proto.OpenDelegateNone, proto.OpenDelegateNoneExt, proto.OpenDelegateRead
	off := func(c *Config) { c.Delegate = nil }
	strict := func(c *Config) { c.FS = memfs.New(memfs.Options{}) }
	for name, c := range map[string]struct {
		change    func(*Config)
		access    uint32 // with wants
		volume    string
		kind, why uint32
	}{
		"no preference":              {nil, read, "main", deleg, 0},
		"read wanted":                {nil, read | proto.ShareAccessWantReadDeleg, "main", deleg, 0},
		"any wanted":                 {nil, read | proto.ShareAccessWantAnyDeleg, "main", deleg, 0},
		"none wanted":                {nil, read | proto.ShareAccessWantNoDeleg, "main", ext, proto.WNDNotWanted},
		"cancelled":                  {nil, read | proto.ShareAccessWantCancel, "main", ext, proto.WNDCancelled},
		"write wanted":               {nil, read | proto.ShareAccessWantWriteDeleg, "main", ext, proto.WNDWriteDelegNotSuppFtype},
		"for writing":                {nil, read | write, "main", none, 0},
		"for writing, any wanted":    {nil, read | write | proto.ShareAccessWantAnyDeleg, "main", ext, proto.WNDWriteDelegNotSuppFtype},
		"another volume":             {nil, read, "other", none, 0},
		"another volume, wanted":     {nil, read | proto.ShareAccessWantReadDeleg, "other", ext, proto.WNDNotSuppFtype},
		"strict directory":           {strict, read, "main", none, 0},
		"strict directory, wanted":   {strict, read | proto.ShareAccessWantAnyDeleg, "main", ext, proto.WNDNotSuppFtype},
		"switched off":               {off, read, "main", none, 0},
		"switched off, wanted":       {off, read | proto.ShareAccessWantReadDeleg, "main", ext, proto.WNDNotSuppFtype},
		"switched off, none wanted":  {off, read | proto.ShareAccessWantNoDeleg, "main", ext, proto.WNDNotWanted},
		"signal when there is one":   {nil, read | proto.ShareAccessWantReadDeleg | proto.ShareAccessWantSignalDelegWhenResrcAvail, "main", deleg, 0},
		"push when there is no need": {nil, read | proto.ShareAccessWantWriteDeleg | proto.ShareAccessWantPushDelegWhenUncontended, "main", ext, proto.WNDWriteDelegNotSuppFtype},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			_, s, _ := cbRig(t, func(cfg *Config) {
				delegates(cfg)
				if c.change != nil {
					c.change(cfg)
				}
			})
			r := s.do(simple(proto.OpPutrootfh), named(proto.OpLookup, c.volume), simple(proto.OpGetfh))
			r.ok(proto.OpPutrootfh)
			r.ok(proto.OpLookup)
			dir := append([]byte(nil), r.ok(proto.OpGetfh).Opaque(128)...)
			o, st := s.openFor(dir, openHow{create: true, name: "f", access: write})
			if st != proto.OK {
				t.Fatal(st)
			}
			rep := s.do(putfh(dir), named(proto.OpLookup, "f"), closeOp(o.open))
			rep.is(proto.OK)
			d, st := s.openFor(dir, openHow{name: "f", access: c.access})
			if st != proto.OK || d.kind != c.kind || d.why != c.why {
				t.Errorf("%v: type %d, why %d, want %d, %d", st, d.kind, d.why, c.kind, c.why)
			}
		})
	}
}

// A client that can't be called back gets no delegation, and is told why if it wants one.
func TestDelegationNeedsBackChannel(t *testing.T) { bubble.Test(t, testDelegationNeedsBackChannel) }

func testDelegationNeedsBackChannel(t *testing.T) {
	r, s, _, root, fh := delegRig(t, nil)
	s.down = true
	conn := s.c
	s.wire = r.dial()
	conn.Close()
	until(t, "no path", func() bool { return s.flags() == pathDown })
	d, st := s.openFor(root, openHow{name: "f", access: proto.ShareAccessRead | proto.ShareAccessWantReadDeleg})
	if st != proto.OK || d.kind != proto.OpenDelegateNoneExt || d.why != proto.WNDResource {
		t.Fatalf("%v %+v", st, d)
	}
	s.compound(bindOp(s.id, proto.CDFCForeOrBoth)).is(proto.OK)
	s.mustDelegate(root, "f", fh)
}

// A file whose last name goes lives on while it is delegated: its client may have it open.
func TestDelegationKeepsUnlinked(t *testing.T) { bubble.Test(t, testDelegationKeepsUnlinked) }

func testDelegationKeepsUnlinked(t *testing.T) {
	r, s, cb, root, fh := delegRig(t, nil)
	elsewhere := newRig(t, func(c *Config) {
		delegates(c)
		c.FS, c.Identity, c.Epoch, c.ServerOwner = r.p.fs, 2, 1, "other"
	})
	sid := s.mustDelegate(root, "f", fh)
	b := elsewhere.newSession("b")
	b.do(putfh(root), named(proto.OpRemove, "f")).is(proto.OK)
	until(t, "told", func() bool { return cb.recalled(sid) })
	st, x := s.one(fh, proto.OpOpen, claimCur(s.clientID, "c", proto.ShareAccessRead, sid, ""))
	if st != proto.OK {
		t.Fatal(st)
	}
	o := s.opened(x)
	s.do(putfh(fh), delegreturnOp(sid)).is(proto.OK)
	if st, d := s.one(fh, proto.OpRead, readOp(o.open, 0, 10)); st != proto.OK || !d.Bool() || string(d.Opaque(10)) != "content" {
		t.Fatal(st)
	}
	s.do(putfh(fh), closeOp(o.open)).is(proto.OK)
	if st, _ := s.one(fh, proto.OpGetattr, getattr(proto.AttrSize)); st != proto.ErrStale {
		t.Fatalf("%v: it is kept for nobody", st)
	}
}
