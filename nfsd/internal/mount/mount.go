// Package mount implements the MOUNT protocol (RFC 1813 appendix I). It keeps no list of
// mounts: NFS checks the exports on every call.
package mount

import (
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const (
	program = 100005

	procNull    = 0
	procMnt     = 1
	procDump    = 2
	procUmnt    = 3
	procUmntAll = 4
	procExport  = 5

	maxPath = 1024 // MNTPATHLEN
	maxName = 255  // MNTNAMLEN
)

const (
	callTimeout = 20 * time.Second
	// A TCP call waits retries × retryDelay for name lookups.
	retries    = 50
	retryDelay = 100 * time.Millisecond
)

type server struct{ *shared.Identity }

// New returns the MOUNT program of an identity. Versions 1 and 2 lack MNT; older tools list
// exports with them.
func New(id *shared.Identity) oncrpc.Program {
	s := &server{id}
	return oncrpc.Program{Number: program, MinVersion: 1, MaxVersion: 3, Handler: s, UDP: true}
}

// ServeRPC implements oncrpc.Handler.
func (s *server) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	var path string
	if call.Procedure == procMnt || call.Procedure == procUmnt {
		if path = call.Args.String(maxPath); call.Args.Err() != nil {
			return oncrpc.GarbageArgs
		}
	}
	switch call.Procedure {
	case procNull, procUmnt, procUmntAll:
	case procDump:
		reply.Bool(false)
	case procMnt:
		if call.Version != 3 {
			return oncrpc.ProcUnavail
		}
		return s.run(call, func(r *vfs.Request, _ bool) error { return s.mnt(r, call, path, reply) })
	case procExport:
		return s.run(call, func(r *vfs.Request, last bool) error { return s.export(r, call, last, reply) })
	default:
		return oncrpc.ProcUnavail
	}
	return oncrpc.Success
}

// run executes a procedure. MOUNT has no status for "try again", so a failure gets no reply.
func (s *server) run(call *oncrpc.Call, procedure func(r *vfs.Request, lastTry bool) error) oncrpc.AcceptStat {
	ctx, cancel := context.WithTimeout(call.Context(), callTimeout)
	defer cancel()
	for try := 0; ; try++ {
		var err error
		stat := s.Serve(call, func() (oncrpc.AcceptStat, exports.Pause) {
			err = procedure(vfs.NewRequest(ctx, vfs.Cred{}), try == retries)
			return oncrpc.Success, exports.Pause{}
		})
		if err == nil || stat != oncrpc.Success {
			return stat
		}
		if !errors.Is(err, cluster.EAGAIN) || try == retries || call.Conn.Datagram() || !wait.Sleep(ctx, retryDelay) {
			return shared.Drop(call)
		}
	}
}
