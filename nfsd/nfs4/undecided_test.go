package nfs4

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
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
