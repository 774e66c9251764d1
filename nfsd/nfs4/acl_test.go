package nfs4

import (
	"bytes"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// wireACL returns an acl attribute with n equal entries.
func wireACL(n, kind, flags, rights uint32, who string) []byte {
	var e xdr.Encoder
	e.Uint32(n)
	for range n {
		e.Uint32(kind)
		e.Uint32(flags)
		e.Uint32(rights)
		e.String(who)
	}
	return e.Bytes()
}

func (s *sess) setACL(fh, value []byte) proto.Status {
	st, _ := s.one(fh, proto.OpSetattr, stateidOp(proto.OpSetattr, nil, state.Anonymous, func(e *xdr.Encoder) {
		encodeBitmap(e, attrSet(proto.AttrACL))
		e.Opaque(value)
	}))
	return st
}

func TestSetACL(t *testing.T) {
	s := newRig(t, nil).newSession("a")
	root := s.root()
	var stored []byte
	for _, c := range []struct {
		name  string
		value []byte
		want  proto.Status
	}{
		{"empty", wireACL(0, 0, 0, 0, ""), proto.OK},
		{"special", wireACL(1, 0, 0xf, 1, "EVERYONE@"), proto.OK},
		{"longest", wireACL(acl.MaxEntries, 1, 0x40, 1, "2002"), proto.OK},
		{"too long", wireACL(acl.MaxEntries+1, 0, 0, 1, "2002"), proto.ErrFbig},
		{"audit", wireACL(2, 2, 0, 1, "2002"), proto.ErrAttrnotsupp},
		{"unknown flag", wireACL(1, 0, 0x100, 1, "2002"), proto.ErrAttrnotsupp},
		{"inherit-only alone", wireACL(1, 0, 8, 1, "2002"), proto.ErrAttrnotsupp},
		{"unknown right", wireACL(1, 0, 0, 1<<30, "2002"), proto.ErrAttrnotsupp},
		{"unknown principal", wireACL(2, 1, 0, 1, "NETWORK@"), proto.ErrBadowner},
		{"truncated", wireACL(2, 0, 0, 1, "2002")[:40], proto.ErrBadxdr},
	} {
		if st := s.setACL(root, c.value); st != c.want {
			t.Errorf("%s: got %v, want %v", c.name, st, c.want)
		}
		if c.want == proto.OK {
			stored = c.value
		}
		d := attrValue(t, s, root, proto.AttrACL)
		if got := d.FixedOpaque(d.Remaining()); !bytes.Equal(got, stored) {
			t.Errorf("%s: read back %x, want %x", c.name, got, stored)
		}
	}
}

func TestHideACLs(t *testing.T) {
	s := newRig(t, func(c *Config) { c.HideACLs = true }).newSession("a")
	for _, attr := range []int{proto.AttrSupportedAttrs, proto.AttrSuppattrExclcreat} {
		if b, _ := decodeBitmap(attrValue(t, s, s.root(), attr)); b.has(proto.AttrACL) {
			t.Errorf("%s has acl", proto.AttrName(attr))
		}
	}
	if st := s.setACL(s.root(), wireACL(1, 0, 0, 1, "2002")); st != proto.ErrAttrnotsupp {
		t.Errorf("SETATTR: got %v, want ATTRNOTSUPP", st)
	}
}

func FuzzDecodeACL(f *testing.F) {
	f.Add(wireACL(2, 1, 0x43, 0x27, "2002"))
	f.Add(wireACL(1, 0, 0xc0, 1, "GROUP@"))
	f.Fuzz(func(t *testing.T, value []byte) {
		var names naming
		set := cluster.SetAttr{Mask: cluster.SetACL}
		if d := xdr.NewDecoder(value); names.decodeACL(d, &set.ACL) != proto.OK || d.Err() != nil {
			return
		}
		var again cluster.ACL
		st := names.decodeACL(xdr.NewDecoder(acl.XDR(&cluster.Attr{ACL: set.ACL})), &again)
		if errno := acl.CheckSet(&set, cluster.TypeDirectory); errno != cluster.OK || st != proto.OK || again != set.ACL {
			t.Fatalf("accepted %q (%v), which reads back as %q (%v)", set.ACL, errno, again, st)
		}
	})
}
