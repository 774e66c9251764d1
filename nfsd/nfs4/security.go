package nfs4

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/oncrpc/gss"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// A Flavor is a way to authenticate and protect calls.
type Flavor uint8

// The flavors. Sys includes AUTH_NONE, whose callers are nobody.
const (
	Sys   Flavor = 1 << iota // AUTH_SYS
	Krb5                     // RPCSEC_GSS with Kerberos, rpc_gss_svc_none
	Krb5i                    // with rpc_gss_svc_integrity
	Krb5p                    // with rpc_gss_svc_privacy
)

// gssServices maps the Kerberos flavors to their RPCSEC_GSS services.
var gssServices = map[Flavor]oncrpc.GSSService{
	Krb5: oncrpc.GSSNone, Krb5i: oncrpc.GSSIntegrity, Krb5p: oncrpc.GSSPrivacy,
}

// flavorOf returns the Flavor of a credential.
func flavorOf(cred *oncrpc.Cred) Flavor {
	g := cred.GSS
	if g == nil {
		return Sys
	}
	switch g.Service {
	case oncrpc.GSSIntegrity:
		return Krb5i
	case oncrpc.GSSPrivacy:
		return Krb5p
	}
	return Krb5
}

// principal identifies the caller as the creator or user of a client record. With RPCSEC_GSS it
// holds 56 bits of the Kerberos principal's id. The mapped user would not do, because all
// machine principals map to nobody.
func (c *compound) principal() state.Principal {
	cred := &c.call.Cred
	p := state.Principal{Flavor: uint32(cred.Flavor)}
	switch {
	case cred.Sys != nil:
		p.UID = cred.Sys.UID
	case cred.GSS != nil:
		p.Flavor |= binary.BigEndian.Uint32(cred.GSS.ID[:4]) &^ 0xff
		p.UID = binary.BigEndian.Uint32(cred.GSS.ID[4:])
	}
	return p
}

// tooWeak reports whether op must fail with WRONGSEC before it executes, given that the call's
// flavor is not allowed (RFC 8881 §2.6.3.1). Every OPEN counts as an open by name, whatever its
// claim, so that the PUTFH before it succeeds. A lookup may lead to an export that allows the
// flavor.
func (c *compound) tooWeak(op proto.Op) bool {
	return op == proto.OpOpen || (op == proto.OpLookup || op == proto.OpLookupp) && !c.flavorEnabled()
}

// flavorEnabled reports whether the server accepts the call's flavor at all.
func (c *compound) flavorEnabled() bool { return c.p.flavors&flavorOf(&c.call.Cred) != 0 }

// wrongSec checks an operation that has succeeded although the call's flavor is not allowed.
// Setting a file handle fails with WRONGSEC if the next operation would use it to read or change
// a file.
func (c *compound) wrongSec(op proto.Op) proto.Status {
	switch op {
	case proto.OpSecinfo:
		c.hasCur = false // NFSv4.0's SECINFO would leave the handle to the next operation
	case proto.OpPutfh, proto.OpPutrootfh, proto.OpPutpubfh, proto.OpRestorefh:
		switch c.following() {
		case 0, proto.OpPutfh, proto.OpPutrootfh, proto.OpPutpubfh, proto.OpRestorefh,
			proto.OpLookup, proto.OpLookupp, proto.OpOpen, proto.OpSecinfo, proto.OpSecinfoNoName:
			return proto.OK
		}
		return proto.ErrWrongsec
	}
	return proto.OK
}

// following returns the next operation other than SAVEFH, or 0 if there is none. The current
// operation's arguments must have been decoded.
func (c *compound) following() proto.Op {
	at := c.d.Offset()
	for i := c.index + 1; i < c.ops && c.d.Offset()+c.d.Remaining()-at >= 4; i++ {
		op := proto.Op(binary.BigEndian.Uint32(c.d.Between(at, at+4)))
		if op != proto.OpSavefh {
			return op
		}
		at += 4
	}
	return 0
}

var exportFlavors = map[exports.Flavor]Flavor{
	exports.None: Sys, exports.Sys: Sys, exports.Krb5: Krb5, exports.Krb5i: Krb5i, exports.Krb5p: Krb5p,
}

// secinfoOf answers SECINFO for the result of a lookup: the flavors of its export that the server enables.
func (c *compound) secinfoOf(o guard.Object, _ vfs.Attr, err error) proto.Status {
	if err != nil && !errors.Is(err, guard.ErrFlavor) {
		return status(err)
	}
	if len(o.Flavors()) == 0 {
		c.appendFlavors()
		return proto.OK
	}
	list := slices.DeleteFunc(slices.Clone(o.Flavors()), func(s exports.Security) bool {
		return c.p.flavors&exportFlavors[s.Flavor] == 0
	})
	c.e.Uint32(uint32(len(list)))
	for _, s := range list {
		if s.Flavor == exports.None {
			c.e.Uint32(uint32(oncrpc.AuthNone))
		} else {
			c.appendFlavor(exportFlavors[s.Flavor])
		}
	}
	return proto.OK
}

// appendFlavors appends the server's flavors as the result of SECINFO or SECINFO_NO_NAME (RFC
// 8881 §18.29).
func (c *compound) appendFlavors() {
	c.e.Uint32(uint32(len(c.p.cfg.Flavors)))
	for _, f := range c.p.cfg.Flavors {
		c.appendFlavor(f)
	}
}

func (c *compound) appendFlavor(f Flavor) {
	if f == Sys {
		c.e.Uint32(uint32(oncrpc.AuthSysF))
		return
	}
	c.e.Uint32(uint32(oncrpc.RPCSecGSS))
	c.e.String(gss.OIDKerberos)
	c.e.Uint32(0) // the default quality of protection
	c.e.Uint32(uint32(gssServices[f]))
}

// unresolvedUser reports whether the lookup of the caller's principal or groups has no answer yet.
func (c *compound) unresolvedUser() bool { return c.call.Cred.Unresolved() }

// delayForUser reports whether op must get DELAY because the caller is not resolved yet. NFSv4.0
// has no SEQUENCE to delay, so the operations that set a file handle are delayed instead.
// Without a handle, nothing reaches a file or advances an owner's sequence number. PUTFH delays itself; see enterHandle.
func (c *compound) delayForUser(op proto.Op) bool {
	return c.unresolvedUser() && (op == proto.OpPutrootfh || op == proto.OpPutpubfh)
}
