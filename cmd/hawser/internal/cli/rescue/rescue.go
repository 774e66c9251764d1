// Package rescue serves the volumes of stopped nodes read-only over NFSv3. go-nfs executes the
// procedures on a billy view of the volumes. Hawser's RPC server owns the sockets and forwards the calls
// to go-nfs in memory, because go-nfs cannot reassemble records, and some of its replies need a
// correction (filter.go).
//
// go-nfs cannot be the read-write server. It hides the caller's credentials from the file system,
// executes a retransmitted call again, and has no locks for NFSv3.
package rescue

import (
	"context"
	"net"
	"os"
	"sync"

	nfs "github.com/willscott/go-nfs"
	"google.golang.org/grpc/test/bufconn"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// concurrentCalls is the number of calls that go-nfs executes at a time.
const concurrentCalls = 8

// Serve serves NFS and MOUNT on ln until ctx ends, with each volume as a directory of the
// root. Only root and the process's user may read. It calls report, concurrently, for data that it
// cannot read. When it returns, no call uses the volumes any more.
func Serve(ctx context.Context, ln net.Listener, volumes []*offline.Volume, report func(string)) error {
	f, stop := startFilter(&view{volumes: volumes, report: report})
	defer stop()
	f.owner = owner(os.Geteuid())
	server := oncrpc.NewServer(oncrpc.Config{
		Programs: []oncrpc.Program{
			{Number: programNFS, MinVersion: 3, MaxVersion: 3, Handler: oncrpc.HandlerFunc(f.serveNFS)},
			{Number: programMount, MinVersion: 3, MaxVersion: 3, Handler: oncrpc.HandlerFunc(f.serveMount)},
		},
	})
	defer server.Close()
	defer context.AfterFunc(ctx, server.Abort)()
	if err := server.Serve(ownerListener{ln, f.owner}); ctx.Err() == nil {
		return err
	}
	return nil
}

// startFilter runs go-nfs on a view, and returns a filter that forwards to it. stop waits for the running calls.
func startFilter(v *view) (f filter, stop func()) {
	ln := bufconn.Listen(maxRead)
	server := &nfs.Server{Handler: newHandler(v), ConcurrentHandlers: concurrentCalls}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(ln) }) // fails only after Close
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return ln.DialContext(ctx) }
	f = filter{goNFS: client.DialRaw("go-nfs", client.Options{MaxIO: maxRead, Dial: dial})}
	return f, func() {
		_ = server.Close()
		serving.Wait()
		_ = f.goNFS.Abort()
	}
}
