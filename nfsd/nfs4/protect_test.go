package nfs4

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

func opWords(o proto.Op, words ...uint32) op {
	return func(e *xdr.Encoder) {
		e.Uint32(uint32(o))
		for _, w := range words {
			e.Uint32(w)
		}
	}
}

func destroyClientOp(id uint64) op {
	return opWords(proto.OpDestroyClientid, uint32(id>>32), uint32(id))
}

// exchangeProtected requests SP4_MACH_CRED as Linux does, for owner "a" with verifier 1.
func exchangeProtected(t *testing.T, p *Program, cred oncrpc.Cred) (id uint64, how uint32) {
	t.Helper()
	const linuxEnforces = 0x02001e00
	request := opWords(proto.OpExchangeID, 0, 1, 1, 'a'<<24, 0, proto.SP4MachCred, 2, 0, linuxEnforces, 1, 1<<proto.OpClose, 0)
	d := minorCompoundAs(t, p, 2, cred, request).ok(proto.OpExchangeID)
	id = d.Uint64()
	d.Skip(8)
	if how = d.Uint32(); how == proto.SP4MachCred {
		if got, want := [...]uint32{d.Uint32(), d.Uint32(), d.Uint32(), d.Uint32()}, [...]uint32{2, 0, linuxEnforces, 0}; got != want {
			t.Fatalf("got bitmaps %x, want %x", got, want)
		}
	}
	return id, how
}

func TestMachCredNegotiation(t *testing.T) {
	for i, c := range []struct {
		cred oncrpc.Cred
		want uint32
	}{
		{withGSS(oncrpc.GSSIntegrity, 0), proto.SP4MachCred},
		{withGSS(oncrpc.GSSPrivacy, 0), proto.SP4MachCred},
		{withGSS(oncrpc.GSSNone, 0), proto.SP4None},
		{user(0), proto.SP4None},
	} {
		r := newRig(t, nil)
		if _, how := exchangeProtected(t, r.p, c.cred); how != c.want {
			t.Errorf("case %d: got protection %d, want %d", i, how, c.want)
		}
	}
}

func TestMachCredRefusesOthers(t *testing.T) {
	reg := newRegistry()
	r := newRig(t, reg.with)
	machine, other := withGSS(oncrpc.GSSIntegrity, 0), withGSS(oncrpc.GSSPrivacy, 0)
	other.GSS.Principal = "other@R"
	refused := func(name string, o op, want proto.Status) {
		t.Helper()
		for i, cred := range []oncrpc.Cred{other, withGSS(oncrpc.GSSNone, 0), user(0), {}} {
			if got := minorCompoundAs(t, r.p, 2, cred, o).status; got != want {
				t.Fatalf("%s with credential %d: got %v, want %v", name, i, got, want)
			}
		}
	}
	id, _ := exchangeProtected(t, r.p, machine)
	refused("confirmation", createSession(id, 1, linuxFore), proto.ErrWrongCred)
	d := minorCompoundAs(t, r.p, 2, machine, createSession(id, 1, linuxFore)).ok(proto.OpCreateSession)
	s := &sess{id: state.SessionID(d.FixedOpaque(16))}
	destroy := func(e *xdr.Encoder) { e.Uint32(uint32(proto.OpDestroySession)); e.FixedOpaque(s.id[:]) }
	counted := opWords(proto.OpSequence, uint32(id>>32), uint32(id), r.p.cfg.Epoch, 1, 1, 0, 0, 0)
	for range 2 {
		refused("DESTROY_SESSION", destroy, proto.ErrWrongCred)
		refused("DESTROY_CLIENTID", destroyClientOp(id), proto.ErrWrongCred)
		refused("BIND_CONN_TO_SESSION", bindOp(s.id, proto.CDFCBack), proto.ErrWrongCred)
		refused("replayed CREATE_SESSION", createSession(id, 1, linuxFore), proto.ErrWrongCred)
		refused("CREATE_SESSION", createSession(id, 2, linuxFore), proto.ErrWrongCred)
		refused("EXCHANGE_ID after a reboot", exchangeID("a", 2, 0), proto.ErrClidInuse)
		refused("EXCHANGE_ID update", exchangeID("a", 1, proto.ExchgIDFlagUpdConfirmedRecA), proto.ErrPerm)
		refused("SEQUENCE with a predicted ID", counted, proto.ErrBadsession)
		minorCompoundAs(t, r.p, 2, other, s.sequence(0, 1)).is(proto.OK) // a user on that machine
		minorCompoundAs(t, r.p, 2, machine, bindOp(s.id, proto.CDFCBack)).is(proto.OK)
		if got, how := exchangeProtected(t, r.p, machine); got != id || how != proto.SP4MachCred {
			t.Fatalf("got client %#x with protection %d, want %#x with SP4_MACH_CRED", got, how, id)
		}
		r = newRig(t, reg.with) // failover
	}
	minorCompoundAs(t, r.p, 2, machine, destroy).is(proto.OK)
	minorCompoundAs(t, r.p, 2, machine, destroyClientOp(id)).is(proto.OK)

	// The name is free for another principal once the lease has expired.
	id, _ = exchangeProtected(t, r.p, machine)
	minorCompoundAs(t, r.p, 2, machine, createSession(id, 1, linuxFore)).is(proto.OK)
	r.advance(time.Minute)
	minorCompoundAs(t, r.p, 2, other, exchangeID("a", 2, 0)).is(proto.OK)
}

func TestSessionOpsRefuseV40Clients(t *testing.T) {
	reg := newRegistry()
	r := newRig(t, reg.with)
	machine := withGSS(oncrpc.GSSIntegrity, 0)
	d := compoundAs(t, r.p, machine, opWords(proto.OpSetclientid, 0, 1, 1, 'a'<<24, 0, 0, 0, 0)).ok(proto.OpSetclientid)
	high, low := d.Uint32(), d.Uint32()
	compoundAs(t, r.p, machine, opWords(proto.OpSetclientidConfirm, high, low, d.Uint32(), d.Uint32())).is(proto.OK)
	id := uint64(high)<<32 | uint64(low)
	for range 2 {
		minorCompoundAs(t, r.p, 2, user(1), destroyClientOp(id)).is(proto.ErrStaleClientid)
		minorCompoundAs(t, r.p, 2, user(1), createSession(id, 1, linuxFore)).is(proto.ErrStaleClientid)
		compoundAs(t, r.p, machine, opWords(proto.OpRenew, high, low)).is(proto.OK)
		r = newRig(t, reg.with) // failover
	}
}
