package node

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestMoveUnderSecure moves a volume that has a secure export. A client then follows as Linux does.
func TestMoveUnderSecure(t *testing.T) {
	testtier.FullOnly(t) // it binds privileged ports
	t.Parallel()
	nodes, _ := startNodes(t, 2, func(i int, c *conf.Config) { c.Node.Pool = []string{"a", "b"}[i] })
	a, b, ctx := newNamespace(nodes[0]), newNamespace(nodes[1]), within(t)
	dial := func(at namespace, options client.Options) *client.Client {
		t.Helper()
		nfs, err := client.Dial(ctx, at.conf.Listen.NFS[0], options)
		a.is("mount", err, nil)
		t.Cleanup(func() { _ = nfs.Abort() }) // never fails
		return nfs
	}
	export := func(clients ...string) {
		t.Helper()
		_, err := a.ChangeExports(ctx, api.ExportRequest{Action: api.ExportApply, Exports: []api.Export{{Path: "/", Clients: clients}}})
		a.is("export", err, nil)
	}
	root, move := a.walk("/main"), api.MoveRequest{Volume: "main", Pool: "b"}
	export("127.0.0.0/8(rw,no_root_squash,insecure)", "*(rw)")
	old := dial(a, client.Options{V40: true})
	_, err := a.MoveVolume(ctx, move)
	a.is("move", err, nil)
	eventually(t, "the volume has moved", func() bool {
		status, err := b.MoveStatus(ctx, "main")
		return err == nil && status.Pool == "b" && status.To == ""
	})
	_, err = old.Getattr(ctx, root, proto.AttrSize)
	a.is("GETATTR in the old pool", err, proto.ErrMoved)

	// Both sessions are created under insecure, but only the first from a privileged port.
	var privileged atomic.Bool
	var server atomic.Pointer[string]
	options := client.Options{Dial: func(ctx context.Context, _ string) (nc net.Conn, err error) {
		if !privileged.Swap(false) {
			return new(net.Dialer).DialContext(ctx, "tcp", *server.Load())
		}
		for port := 600; port < 665; port++ {
			d := net.Dialer{LocalAddr: &net.TCPAddr{Port: port}}
			if nc, err = d.DialContext(ctx, "tcp", *server.Load()); err == nil {
				break
			}
		}
		return nc, err
	}}
	privileged.Store(true)
	server.Store(&b.conf.Listen.NFS[0])
	kernel := dial(b, options)
	user := dial(b, options)
	export("*(rw,no_root_squash)")
	refused := func() bool {
		_, err := user.Getattr(ctx, root, proto.AttrSize)
		return errors.Is(err, proto.ErrPerm)
	}
	eventually(t, "the user is refused", refused)

	// They reconnect from unprivileged ports: to the new pool, and then to the old one, which relays.
	for _, at := range []namespace{b, a} {
		server.Store(&at.conf.Listen.NFS[0])
		kernel.Drop(0)
		user.Drop(0)
		_, err = kernel.Mkdir(ctx, root, at.conf.Node.Pool, 0o755)
		at.is("CREATE from an unprivileged port", err, nil)
		if !refused() {
			t.Errorf("pool %s does not refuse the user", at.conf.Node.Pool)
		}
	}
}
