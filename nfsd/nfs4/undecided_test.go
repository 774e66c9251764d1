package nfs4

import (
	"context"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestRetransmissionDuringLookup repeats a mkdir after a failover, at a front-end that cannot look up the client's netgroup
// or its user. PUTFH must not answer DELAY, after which the client would make the change again as a new request. Once the
// access is decided, the retransmission must get its first result. A new request must get DELAY meanwhile.
func TestRetransmissionDuringLookup(t *testing.T) {
	const options = "(rw,sec=sys:krb5)"
	for name, c := range map[string]struct {
		dir, clients string
		unresolved   bool
	}{
		"netgroup":                 {"/main", "@nodes", false},
		"netgroup in subdirectory": {"/main/p", "@nodes", false},
		"netgroup before a reader": {"/main", "*(ro,sec=sys:krb5) @nodes", false},
		"user":                     {"/main", "*", true},
		"user in subdirectory":     {"/main/p", "*", true},
	} {
		t.Run(name, func(t *testing.T) {
			exportTest(t, func(t *testing.T, x *exportRig) {
				setAccess := func(clients string, unresolved bool) {
					x.export("/other *"+options, c.dir+" "+clients+options)
					cred := withGSS(oncrpc.GSSNone, 1000)
					if unresolved {
						cred.GSS.UID, cred.GSS.Unresolved = nobody, true
					}
					x.a.cred, x.b.cred = cred, cred
				}
				request := func(from *exportClient) []op {
					ops := []op{x.unscoped(c.dir), mkdirOp("d")}
					if x.minor == 0 {
						return ops
					}
					return append([]op{from.s.sequence(1, 1)}, ops...)
				}
				setAccess("*", false)
				x.a.raw(request(x.a)...).is(proto.OK)
				x.failover()

				setAccess(c.clients, c.unresolved)
				x.b.raw(request(x.b)...).is(proto.ErrDelay)
				r := x.a.try(request(x.a)...)
				if x.minor == 0 && r != nil {
					t.Fatalf("got %v, want no reply", r.status)
				}
				if x.minor > 0 && (r == nil || r.status != proto.ErrDelay || r.n != 1) {
					t.Fatalf("got %+v, want DELAY from SEQUENCE", r)
				}

				setAccess("*", false)
				x.a.connect()
				x.a.raw(request(x.a)...).is(proto.OK)
			})
		})
	}
}

// TestUndecidedRule puts a netgroup that cannot be looked up before a rule that grants less. Whatever the
// netgroup's rule would treat differently must wait, and everything else must be answered.
func TestUndecidedRule(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a := x.a
		dir, file, secret := a.at("/main"), a.at("/main/f"), a.at("/main/secret")
		wantAccess := func(object op, right uint32) {
			t.Helper()
			if got := uint32(a.result(object, numbers(proto.OpAccess, right)).Uint64()); got != right {
				t.Errorf("ACCESS grants %#x, want %#x", got, right)
			}
		}
		x.export("/main @nodes(rw) *(ro)")
		a.want(proto.OK, file, readByte)
		a.want(proto.ErrAccess, secret, readByte)
		a.want(proto.ErrDelay, file, writeByte)
		a.want(proto.ErrDelay, dir, a.openOp("f", proto.ShareAccessWrite))
		wantAccess(file, vfs.AccessModify)

		x.export("/main @nodes(rw,no_root_squash) *(rw)")
		a.want(proto.OK, file, readByte)
		a.want(proto.ErrDelay, dir, mkdirOp("d"))
		a.want(proto.ErrDelay, secret, numbers(proto.OpAccess, vfs.AccessRead), readByte)
		wantAccess(secret, vfs.AccessRead)
		a.cred = user(1000)
		a.want(proto.OK, dir, mkdirOp("d"))
		a.want(proto.ErrAccess, secret, readByte)

		x.export("/main @nodes(rw,sec=sys:krb5) *(rw,sec=krb5)")
		a.want(proto.ErrDelay, file, readByte)
	})
}

// TestUndecidedGroupsAndOwner checks that a request waits while the caller's groups, or the name of an owner, cannot be looked up.
func TestUndecidedGroupsAndOwner(t *testing.T) {
	exportTest(t, func(_ *testing.T, x *exportRig) {
		file := x.a.at("/main/f")
		x.a.cred = user(1000)
		x.a.cred.Sys.Unresolved = true
		x.a.want(proto.ErrDelay, file, readByte)
	})
	names := naming{ctx: t.Context(), find: func(context.Context, string, bool) (uint32, bool, error) { return 0, false, cluster.EIO }}
	if got := names.resolve([]byte("ann@example.org"), new(uint32), false); got != proto.ErrDelay {
		t.Errorf("the owner's name gives %v", got)
	}
}
