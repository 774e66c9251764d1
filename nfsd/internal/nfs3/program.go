package nfs3

import (
	"context"
	"sync"

	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// Version is the RPC version of the NFS program that this package serves.
const Version = 3

// A Program is an oncrpc.Handler for NFSv3. It is safe for concurrent use.
type Program struct {
	id       *shared.Identity
	meter    *Meter
	reports  reportTimes
	replies  replay.Cache
	reopens  reopenTable
	requests sync.Pool // *request
}

// New returns the NFSv3 program of an identity. meter may be nil.
func New(id *shared.Identity, meter *Meter) *Program {
	p := &Program{id: id, meter: meter}
	p.requests.New = func() any { return new(request) }
	return p
}

// ServeRPC implements oncrpc.Handler.
func (p *Program) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	if call.Procedure > procCommit {
		return oncrpc.ProcUnavail
	}
	return p.serve(call, reply)
}

// serve answers a call whose Procedure is a row of the table of procedures.
func (p *Program) serve(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	switch {
	case p.id.Gate.IsClosed():
		return shared.Drop(call)
	case call.Procedure == procNull:
		return oncrpc.Success
	}
	r := p.requests.Get().(*request)
	defer p.recycle(r)
	r.p, r.fs, r.call, r.e, r.proc = p, p.id.FS, call, reply, &procedures[call.Procedure]
	if r.args.decode(call.Procedure, call.Args) != nil {
		return oncrpc.GarbageArgs
	}
	return p.id.Serve(call, r.serve)
}

func (p *Program) recycle(r *request) {
	r.req.Reset(context.Background(), vfs.Cred{})
	*r = request{req: r.req}
	p.requests.Put(r)
}
