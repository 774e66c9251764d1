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
	"github.com/hawserfs/hawser/nfsd/internal/guard"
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
	// A TCP call waits retries × retryDelay for the serving lease and for name lookups.
	retries    = 50
	retryDelay = 100 * time.Millisecond
)

// Config configures a Server.
type Config struct {
	FS      vfs.FS
	Guard   *guard.Guard
	Exports *exports.Service // the Guard's; nil: everything is exported
	Flavors []exports.Flavor // that NFS accepts, in order of preference; empty: sys
	Valid   func() bool      // reports the serving lease; nil: always held
}

// A Server serves MOUNT. It is safe for concurrent use.
type Server struct{ cfg Config }

// New returns a Server.
func New(cfg Config) *Server {
	if len(cfg.Flavors) == 0 {
		cfg.Flavors = []exports.Flavor{exports.Sys}
	}
	if cfg.Exports == nil {
		open := exports.Open()
		cfg.Exports = exports.NewService(exports.Config{Table: func() *exports.Table { return open }})
	}
	if cfg.Valid == nil {
		cfg.Valid = func() bool { return true }
	}
	return &Server{cfg}
}

// Program describes MOUNT. Versions 1 and 2 lack MNT; older tools list exports with them.
func Program(h oncrpc.Handler) oncrpc.Program {
	return oncrpc.Program{Number: program, MinVersion: 1, MaxVersion: 3, Handler: h, UDP: true}
}

// ServeRPC implements oncrpc.Handler.
func (s *Server) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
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

// run executes a procedure under the serving lease, without which the exports may be out of
// date. MOUNT has no status for "try again", so if the procedure fails, run sends no reply.
func (s *Server) run(call *oncrpc.Call, procedure func(r *vfs.Request, lastTry bool) error) oncrpc.AcceptStat {
	ctx, cancel := context.WithTimeout(call.Context(), callTimeout)
	defer cancel()
	for try := 0; ; try++ {
		var err error = cluster.EAGAIN
		if s.cfg.Valid() {
			err = procedure(vfs.NewRequest(ctx, vfs.Cred{}), try == retries)
		}
		if err == nil && s.cfg.Valid() {
			return oncrpc.Success
		}
		if !errors.Is(err, cluster.EAGAIN) || try == retries || call.Conn.Datagram() || !wait.Sleep(ctx, retryDelay) {
			call.Conn.Close()
			return oncrpc.SystemErr
		}
	}
}
