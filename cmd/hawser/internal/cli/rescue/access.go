package rescue

import (
	"net"

	"github.com/hawserfs/hawser/internal/userdb"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// firstUnprivilegedPort is the lowest port that any user can bind.
const firstUnprivilegedPort = 1024

// An owner is the id of the user who runs the server. Only that user and root may read, because the
// view checks no permissions. A program can claim any id in its calls, and a kernel sends the calls of
// all its users through a socket of root, so both the socket and the call must pass.
type owner uint32

func (o owner) trusts(uid uint64) bool { return uid == 0 || uid == uint64(o) }

// admitsCall reports whether a call names a trusted user.
func (o owner) admitsCall(call *oncrpc.Call) bool {
	return call.Cred.Sys != nil && o.trusts(uint64(call.Cred.Sys.UID))
}

// admitsSocket reports whether a trusted user has connected from client to server. On another
// machine, only a privileged port shows that.
func (o owner) admitsSocket(client, server *net.TCPAddr) bool {
	if uid, local := userdb.SocketOwner(client, server); local {
		return o.trusts(uid)
	}
	return client.Port < firstUnprivilegedPort
}

// An ownerListener closes the connections that its owner does not admit.
type ownerListener struct {
	net.Listener // of TCP
	owner        owner
}

// Accept implements net.Listener.
func (l ownerListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.owner.admitsSocket(conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr)) {
			return conn, err
		}
		_ = conn.Close()
	}
}
