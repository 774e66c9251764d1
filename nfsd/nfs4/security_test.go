package nfs4

import (
	"context"
	"testing"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/oncrpc/gss"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// compoundAs executes operations of NFSv4.0, which need no session, for a credential.
func compoundAs(t *testing.T, p *Program, cred oncrpc.Cred, ops ...op) *reply {
	t.Helper()
	return minorCompoundAs(t, p, 0, cred, ops...)
}

func minorCompoundAs(t *testing.T, p *Program, minor uint32, cred oncrpc.Cred, ops ...op) *reply {
	t.Helper()
	var in, out xdr.Encoder
	in.String("")
	in.Uint32(minor)
	in.Uint32(uint32(len(ops)))
	for _, o := range ops {
		o(&in)
	}
	call := (&oncrpc.Call{Procedure: proto.ProcCompound, Cred: cred, Args: xdr.NewDecoder(in.Bytes())}).WithContext(context.Background())
	if st := p.ServeRPC(call, &out); st != oncrpc.Success {
		t.Fatal(st)
	}
	r := &reply{t: t, d: xdr.NewDecoder(out.AppendTo(nil))}
	r.status = proto.Status(r.d.Uint32())
	r.d.String(100)
	r.n = r.d.Uint32()
	return r
}

func withGSS(service oncrpc.GSSService, uid uint32) oncrpc.Cred {
	return oncrpc.Cred{Flavor: oncrpc.RPCSecGSS, GSS: &oncrpc.GSSCred{Principal: "p@R", ID: [8]byte{1, 2, 3, 4, 5, 6, 7, 8}, Service: service, UID: uid, GID: uid}}
}

func bare(o proto.Op) op { return func(e *xdr.Encoder) { e.Uint32(uint32(o)) } }

func byName(o proto.Op, name string) op {
	return func(e *xdr.Encoder) {
		e.Uint32(uint32(o))
		e.String(name)
	}
}

func attrs(e *xdr.Encoder) {
	e.Uint32(uint32(proto.OpGetattr))
	e.Uint32(1)
	e.Uint32(1 << 1) // type
}

// TestWrongSec has the situations of RFC 8881 §2.6.3.1.1, by one whose flavor is not allowed.
func TestWrongSec(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Flavors = []Flavor{Krb5i, Krb5p} })
	root, save, restore := bare(proto.OpPutrootfh), bare(proto.OpSavefh), bare(proto.OpRestorefh)
	open := func(e *xdr.Encoder) { e.Uint32(uint32(proto.OpOpen)) } // it is refused before its arguments matter
	for _, c := range []struct {
		name string
		ops  []op
		want proto.Status
		n    uint32 // operations executed, the refused one included
	}{
		{"put + nothing", []op{root}, proto.OK, 1},
		{"put + anything else", []op{root, attrs}, proto.ErrWrongsec, 1},
		{"put + GETFH", []op{root, bare(proto.OpGetfh)}, proto.ErrWrongsec, 1},
		{"put + LOOKUP", []op{root, byName(proto.OpLookup, "main")}, proto.ErrWrongsec, 2},
		{"put + LOOKUP of nothing", []op{root, byName(proto.OpLookup, "missing")}, proto.ErrWrongsec, 2},
		{"put + LOOKUPP", []op{root, bare(proto.OpLookupp)}, proto.ErrWrongsec, 2},
		{"put + OPEN", []op{root, open}, proto.ErrWrongsec, 2},
		{"put + put", []op{root, root}, proto.OK, 2},
		{"put + put + anything else", []op{root, root, attrs}, proto.ErrWrongsec, 2},
		{"put + SAVEFH", []op{root, save}, proto.OK, 2},
		{"put + SAVEFH + anything else", []op{root, save, attrs}, proto.ErrWrongsec, 1},
		{"put + SAVEFH twice + anything else", []op{root, save, save, attrs}, proto.ErrWrongsec, 1},
		{"put + SAVEFH + RESTOREFH + anything else", []op{root, save, restore, attrs}, proto.ErrWrongsec, 3},
		{"put + SECINFO of nothing", []op{root, byName(proto.OpSecinfo, "missing")}, proto.ErrNoent, 2},
	} {
		for _, cred := range []oncrpc.Cred{user(0), {Flavor: oncrpc.AuthNone}, withGSS(oncrpc.GSSNone, 0)} {
			got := compoundAs(t, r.p, cred, c.ops...)
			if got.status != c.want || got.n != c.n {
				t.Errorf("%s, flavor %d: %v after %d operations, want %v after %d", c.name, cred.Flavor, got.status, got.n, c.want, c.n)
			}
		}
		for _, service := range []oncrpc.GSSService{oncrpc.GSSIntegrity, oncrpc.GSSPrivacy} {
			if got := compoundAs(t, r.p, withGSS(service, 0), c.ops...); got.status == proto.ErrWrongsec {
				t.Errorf("%s with service %d: %v", c.name, service, got.status)
			}
		}
	}
}

// TestWeakSecinfo checks that NFSv4.0's SECINFO, which leaves the current file handle,
// leaves none that the wrong flavor could read with.
func TestWeakSecinfo(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Flavors = []Flavor{Krb5} })
	for _, c := range []struct {
		cred oncrpc.Cred
		want proto.Status
	}{{user(0), proto.ErrNofilehandle}, {withGSS(oncrpc.GSSNone, 0), proto.OK}} {
		if got := compoundAs(t, r.p, c.cred, bare(proto.OpPutrootfh), byName(proto.OpSecinfo, "main"), attrs); got.status != c.want {
			t.Errorf("flavor %d: %v, want %v", c.cred.Flavor, got.status, c.want)
		}
	}
}

// TestFlavors checks what SECINFO tells, in the order of the configuration.
func TestFlavors(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Flavors = []Flavor{Krb5p, Sys, Krb5, Krb5i} })
	c := &compound{p: r.p, e: xdr.NewEncoder(nil)}
	c.appendFlavors()
	d := xdr.NewDecoder(c.e.Bytes())
	if n := d.Uint32(); n != 4 {
		t.Fatal(n)
	}
	for i, service := range []oncrpc.GSSService{oncrpc.GSSPrivacy, 0, oncrpc.GSSNone, oncrpc.GSSIntegrity} {
		if service == 0 {
			if f := d.Uint32(); f != 1 {
				t.Errorf("%d: flavor %d", i, f)
			}
			continue
		}
		if f, oid, qop, s := d.Uint32(), d.String(20), d.Uint32(), d.Uint32(); f != 6 || oid != gss.OIDKerberos || qop != 0 || s != uint32(service) {
			t.Errorf("%d: flavor %d, mechanism %x, service %d", i, f, oid, s)
		}
	}
	if d.Err() != nil || d.Remaining() != 0 {
		t.Error(d.Err(), d.Remaining())
	}
}

// TestGSSPrincipal checks that principals are told apart that are the same user in
// the file system, and that the service does not matter.
func TestGSSPrincipal(t *testing.T) {
	of := func(cred oncrpc.Cred) state.Principal {
		return (&compound{call: &oncrpc.Call{Cred: cred}}).principal()
	}
	a := withGSS(oncrpc.GSSNone, 65534)
	b := withGSS(oncrpc.GSSPrivacy, 1)
	if of(a) != of(b) {
		t.Error("the same principal is another one")
	}
	for i := range 7 {
		c := withGSS(oncrpc.GSSNone, 65534)
		if c.GSS.ID[i+bump(i)] ^= 1; of(c) == of(a) {
			t.Errorf("byte %d does not count", i)
		}
	}
	if of(user(1)) == of(b) || of(user(1)) == of(user(2)) {
		t.Error("AUTH_SYS")
	}
}

// bump passes over the byte whose place the flavor has.
func bump(i int) int {
	if i >= 3 {
		return 1
	}
	return 0
}

func TestUnresolvedUserIsDelayed(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Flavors = []Flavor{Sys, Krb5} })
	s := r.newSession("client")
	resolved, unresolved := withGSS(oncrpc.GSSNone, 1000), withGSS(oncrpc.GSSNone, nobody)
	unresolved.GSS.Unresolved = true
	root := bare(proto.OpPutrootfh)
	minorCompoundAs(t, r.p, 0, unresolved, root, attrs).is(proto.ErrDelay)
	minorCompoundAs(t, r.p, 1, unresolved, s.sequence(1, 1), root, attrs).is(proto.ErrDelay)
	minorCompoundAs(t, r.p, 1, resolved, s.sequence(1, 1), root, attrs).is(proto.OK)
	minorCompoundAs(t, r.p, 1, unresolved, s.sequence(1, 2)).is(proto.OK)
}
