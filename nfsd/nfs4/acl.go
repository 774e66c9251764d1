package nfs4

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// aclSupport returns the aclsupport attribute.
func (p *Program) aclSupport() uint32 {
	if !p.cfg.HideACLs {
		return proto.ACLSupportAllowACL | proto.ACLSupportDenyACL
	}
	return 0
}

// offered returns the attributes of b that this request can use.
func (c *compound) offered(b bitmap) bitmap {
	if b.has(proto.AttrACL) && c.p.aclSupport() == 0 {
		b = b.without(attrSet(proto.AttrACL))
	}
	if b.and(layoutAttrs).any() && !c.offersLayouts() {
		b = b.without(layoutAttrs)
	}
	return b.and(supported(c.minor))
}

// minACESize is the size in bytes of an nfsace4 with an empty name.
const minACESize = 16

// decodeACL decodes the acl attribute (RFC 8881 §6.2.1). It consumes all of an ACL that it
// refuses, but looks up no name after the first error.
func (n *naming) decodeACL(d *xdr.Decoder, l *cluster.ACL) proto.Status {
	st := proto.OK
	count := d.Count(d.Remaining(), minACESize)
	if count > acl.MaxEntries {
		st = proto.ErrFbig
	}
	var entries []acl.Entry
	for range count {
		kind, flags, rights, who := d.Uint32(), d.Uint32(), d.Uint32(), d.Opaque(proto.OpaqueLimit)
		if st == proto.OK {
			var e acl.Entry
			e, st = n.aclEntry(kind, flags, rights, who)
			entries = append(entries, e)
		}
	}
	*l = acl.New(entries...)
	return st
}

func (n *naming) aclEntry(kind, flags, rights uint32, who []byte) (acl.Entry, proto.Status) {
	e := acl.Entry{Deny: kind == acl.TypeDeny, Flags: acl.Flags(flags) & acl.AllFlags, Who: acl.User, Rights: acl.Rights(rights)}
	if kind > acl.TypeDeny || flags&^(uint32(acl.AllFlags)|acl.FlagGroup|acl.FlagInherited) != 0 || !e.Valid() {
		return e, proto.ErrAttrnotsupp
	}
	if special, ok := acl.Special(string(who)); ok {
		e.Who = special
		return e, proto.OK
	}
	if flags&acl.FlagGroup != 0 {
		e.Who = acl.Group
	}
	st := n.resolve(who, &e.ID, e.Who == acl.Group)
	return e, st
}

// failure returns the status for an error from setting a's attributes.
func (a *change) failure(err error) proto.Status {
	if a.set.Mask&cluster.SetACL != 0 && errno(err) == cluster.ENOTSUP {
		return proto.ErrAttrnotsupp
	}
	return status(err)
}
