// Package rescue serves the volumes of stopped nodes read-only over NFSv3. go-nfs
// executes the procedures on a billy view of the volumes. Hawser's RPC server owns the
// sockets, because go-nfs checks neither program versions nor lengths, cannot reassemble
// records, and does not wait for its calls when it stops.
//
// go-nfs cannot be the read-write server, because its procedures cannot be replaced. They hide
// the caller's credentials, execute a retransmitted call again, and have no locks. An unchecked
// CREATE truncates an existing file, exclusive CREATE and LINK fail, and any change to a
// directory invalidates its cookies.
package rescue

import (
	"context"
	"net"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// Serve serves NFS and MOUNT on ln until ctx ends, with each volume as a directory of the
// root. It checks no credentials. It calls report, concurrently, for data that it cannot
// read. When it returns, no call uses the volumes any more.
func Serve(ctx context.Context, ln net.Listener, volumes []*offline.Volume, report func(string)) error {
	pool := startPool(newHandler(&view{volumes: volumes, report: report}))
	defer pool.close()
	server := oncrpc.NewServer(oncrpc.Config{
		Programs: []oncrpc.Program{
			{Number: programNFS, MinVersion: 3, MaxVersion: 3, Handler: oncrpc.HandlerFunc(filter{pool}.serveNFS)},
			{Number: programMount, MinVersion: 3, MaxVersion: 3, Handler: oncrpc.HandlerFunc(filter{pool}.serveMount)},
		},
	})
	defer server.Close()
	defer context.AfterFunc(ctx, server.Abort)()
	if err := server.Serve(ln); ctx.Err() == nil {
		return err
	}
	return nil
}
