package nfs3

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// A brokenResolver leaves every rule for a host name undecided.
type brokenResolver struct{ exports.Resolver }

func (brokenResolver) Addrs(context.Context, string) ([]netip.Addr, error) { return nil, cluster.EIO }

// An addressedConn gives a pipe the address of a client.
type addressedConn struct{ net.Conn }

func (addressedConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 700}
}

// TestUndecidedRule puts a host that cannot be looked up before a rule that grants less. What only the
// host may do must get JUKEBOX, and a WRITE must get that at once.
func TestUndecidedRule(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		file, secret := r.create("f", 0o666), r.create("secret", 0o600)
		entry, err := exports.ParseEntry("/", []string{"host(rw,no_root_squash)", "*(ro)"})
		r.must(err)
		r.table.Store(&exports.Table{Exports: []exports.Export{{Path: "/", Dir: exports.Root, Rules: entry.Rules}}})
		server := oncrpc.NewServer(oncrpc.Config{IdleTimeout: -1})
		defer server.Close()
		near, _ := net.Pipe()
		r.conn, err = server.Attach(addressedConn{near})
		r.must(err)

		r.want(statusOK, r.read(file))
		r.want(errJukebox, r.read(secret))
		r.want(errJukebox, r.message(procMkdir, r.root, "d", noAttrs))
		began := time.Now()
		r.want(errJukebox, r.write(file, 0, 0, "x"))
		if held := time.Since(began); held != 0 {
			t.Errorf("the WRITE held its memory for %v", held)
		}
	})
}
