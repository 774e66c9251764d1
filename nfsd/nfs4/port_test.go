package nfs4

import (
	"encoding/binary"
	"net"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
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

// A session from a privileged port admits no unprivileged port, not even one of its own address.
func TestSessionDoesNotSatisfySecure(t *testing.T) {
	portTest(t, func(t *testing.T, x *exportRig, read []op) {
		x.a.want(proto.OK, read...)
		x.a.via(1, 40000).want(proto.ErrPerm, read...)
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
