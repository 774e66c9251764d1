package nfs4

import (
	"encoding/binary"
	"net"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
)

// portTest runs test over NFSv4.2. The volume main needs a privileged port, and other does not, so
// any user of a host can manage client records. read reads a file in main.
func portTest(t *testing.T, test func(t *testing.T, x *exportRig, read []op)) {
	bubble.Test(t, func(t *testing.T) {
		x := &exportRig{exportTree: newExportTree(t), minor: 2}
		x.world = newWorldWith(t, x.configure, x.configure)
		x.a = x.client(1, 700)
		x.export("/main *(rw)", "/other *(rw,insecure)")
		test(t, x, []op{x.unscoped("/main/f"), readByte})
	})
}

// via returns a connection from another address or port that uses slot 0 of c's session.
func (c *exportClient) via(host byte, port int) *exportClient {
	other := *c
	other.from = net.TCPAddr{IP: net.IPv4(127, 0, 0, host), Port: port}
	other.connect()
	c.x.all = append(c.x.all, &other)
	return &other
}

// createSession sends CREATE_SESSION for c's client id, and makes c use the session.
func (c *exportClient) createSession(seq uint32) {
	c.x.t.Helper()
	d := c.raw(createSession(c.s.clientID, seq, linuxFore)).ok(proto.OpCreateSession)
	copy(c.s.id[:], d.FixedOpaque(len(c.s.id)))
	c.s.seq[0] = 0
}

// A session from a privileged port admits the unprivileged ports of its own address, also after a
// failover. It admits no other address, and no other request on the same connection.
func TestSessionSatisfiesSecure(t *testing.T) {
	portTest(t, func(t *testing.T, x *exportRig, read []op) {
		moved, stranger, local := x.a.via(1, 40000), x.a.via(2, 40000), x.client(1, 40001)
		x.holds(func() {
			for _, other := range []string{"/other *(rw)", "/other *(rw,insecure)"} {
				x.export("/main *(rw)", other)
				moved.want(proto.OK, read...)
				local.conn = moved.conn
				local.want(proto.ErrPerm, read...)
			}
			stranger.s = moved.s
			stranger.want(proto.ErrPerm, read...)
			moved.s = stranger.s
		})
	})
}

// The session lifts only the option secure.
func TestSessionKeepsOtherRestrictions(t *testing.T) {
	portTest(t, func(t *testing.T, x *exportRig, read []op) {
		moved := x.a.via(1, 40000)
		x.export("/main *(xprtsec=tls)")
		moved.want(proto.ErrAccess, read...)
		x.export("/main *(sec=krb5)")
		moved.want(proto.ErrWrongsec, read...)
		x.export("/main *(ro)")
		moved.want(proto.ErrRofs, x.unscoped("/main/f"), setMode(0))
	})
}

// A user who guesses root's client id and sequence id gets neither root's session nor one like it.
func TestUserCannotObtainPrivilegedSession(t *testing.T) {
	portTest(t, func(t *testing.T, x *exportRig, read []op) {
		root, local, neighbour := x.a, x.a.via(1, 40000), x.a.via(2, 700)
		session, retry := root.s.id, createSession(root.s.clientID, 1, linuxFore)
		x.holds(func() {
			local.raw(retry).is(proto.ErrSeqMisordered)
			neighbour.raw(retry).is(proto.ErrSeqMisordered)
			root.createSession(1)
			if root.s.id != session {
				t.Fatal("root's retry got another session")
			}
		})

		local.createSession(2)
		local.want(proto.ErrPerm, read...)
		// Root does not adopt the user's session when it sends the same sequence id.
		root.raw(createSession(root.s.clientID, 2, linuxFore)).is(proto.ErrSeqMisordered)
		// Nor does root's use of the session, or a failover, raise it.
		root.s = local.s
		root.want(proto.OK, read...)
		local.s = root.s
		x.holds(func() { local.want(proto.ErrPerm, read...) })
	})
}

// Any user can have Kerberos or RDMA, so their sessions do not admit AUTH_SYS from a TCP port.
func TestOnlyPrivilegedPortsVouch(t *testing.T) {
	portTest(t, func(t *testing.T, x *exportRig, read []op) {
		local := x.a.via(1, 40000)
		tcp := local.conn
		local.cred = oncrpc.Cred{Flavor: oncrpc.RPCSecGSS, GSS: &oncrpc.GSSCred{Principal: "user@TEST.ORG", UID: 7, Service: oncrpc.GSSNone}}
		local.createSession(2)
		local.want(proto.OK, read...)
		local.cred = user(0)
		local.want(proto.ErrPerm, read...)

		x.export("/main *(rw,rdma)", "/other *(rw,insecure)")
		local.conn = rdmaConn(t)
		local.createSession(3)
		local.want(proto.OK, read...)
		local.conn = tcp
		local.want(proto.ErrPerm, read...)
	})
}

// A session's id does not follow from the epoch and the number of sessions.
func TestSessionIDsAreNotCounters(t *testing.T) {
	portTest(t, func(t *testing.T, x *exportRig, _ []op) {
		local := x.a.via(1, 40000)
		var guess state.SessionID
		binary.BigEndian.PutUint64(guess[:], local.s.clientID)
		binary.BigEndian.PutUint32(guess[8:], x.r.p.cfg.Epoch)
		for n := range uint32(4) {
			binary.BigEndian.PutUint32(guess[12:], n)
			local.s.id = guess
			local.raw(local.s.sequence(0, 1)).is(proto.ErrBadsession)
		}
	})
}

// forgetSource stores the client's session without its Source, as releases before 0.4 did.
func (x *exportRig) forgetSource(c *exportClient) {
	m := x.r.p.state
	client := m.Client(c.s.clientID)
	m.Sessions(client)[0].Source = state.Source{}
	record := m.RecordWithout(&state.Session{Client: client}) // no session is omitted
	if st := x.r.p.store(x.t.Context(), record); st != proto.OK {
		x.t.Fatal(st)
	}
}

// A session without a Source never admits an unprivileged port. The client is told
// to replace it, but only by a request that fails anyway.
func TestOldSessionIsReplaced(t *testing.T) {
	portTest(t, func(t *testing.T, x *exportRig, read []op) {
		root := x.client(3, 700)
		moved := root.via(3, 40000)
		x.forgetSource(root)
		x.failover()
		moved.want(proto.OK, x.unscoped("/other/f"), readByte)
		moved.want(proto.ErrPerm, append([]op{x.unscoped("/other/f"), readByte}, read...)...)
		r := moved.raw(append([]op{moved.s.sequence(0, moved.s.seq[0]+1)}, read...)...)
		r.is(proto.ErrBadsession)
		if st := r.next(proto.OpSequence); st != proto.ErrBadsession || r.n != 1 {
			t.Fatalf("SEQUENCE returned %v among %d results", st, r.n)
		}

		root.createSession(2)
		moved.s = root.s
		moved.want(proto.OK, read...)
	})
}
