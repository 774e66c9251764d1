package nfsd

import (
	"context"
	"net/netip"
	"sync"

	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/nfsd/internal/mount"
	"github.com/hawserfs/hawser/nfsd/internal/nfs3"
	"github.com/hawserfs/hawser/nfsd/internal/nlm"
	"github.com/hawserfs/hawser/nfsd/internal/rquota"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// IdentityConfig selects the programs of an Identity.
type IdentityConfig struct {
	V3      bool     // serve NFSv3 and its side protocols
	NoV4    bool     // refuse NFSv4; needs V3
	V3Meter *V3Meter // required with V3
}

// A V3Meter counts NFSv3 and NLM calls, like nfs4.Meter. The zero value is ready for use.
type V3Meter struct {
	nfs   nfs3.Meter
	locks nlm.Meter
}

// Each calls fn for each procedure that has been executed. Those of NLM have the prefix NLM_.
func (m *V3Meter) Each(fn func(procedure string, took meter.Snapshot, failed uint64)) {
	m.nfs.Each(fn)
	m.locks.Each(fn)
}

// Calls returns the number of calls executed.
func (m *V3Meter) Calls() uint64 { return m.nfs.Calls() + m.locks.Calls() }

// An Identity is the set of RPC programs of one virtual NFS server. They share the file
// system, exports, serving lease and request gate of its NFSv4 program.
type Identity struct {
	programs []oncrpc.Program
	tasks    []func(context.Context)
}

// NewIdentity returns the programs that accompany v4, whose Start must have returned.
func NewIdentity(v4 *nfs4.Program, cfg IdentityConfig) *Identity {
	id := &Identity{}
	id.tasks = append(id.tasks, v4.Run)
	id.programs = append(id.programs, oncrpc.Program{Number: proto.Program, MinVersion: proto.Version, MaxVersion: proto.Version, Handler: v4})
	if !cfg.V3 {
		return id
	}
	v3 := nfs3.New(v4.Shared(), &cfg.V3Meter.nfs)
	nfs := &id.programs[0]
	nfs.MinVersion, nfs.Handler = nfs3.Version, nfsVersions{v3, v4}
	if cfg.NoV4 {
		nfs.MaxVersion = nfs3.Version
	}
	id.programs = append(id.programs, mount.New(v4.Shared()), rquota.New(v4.Shared()))
	if !v4.Shared().HideACLs {
		id.programs = append(id.programs, v3.ACLProgram())
	}
	locks := nlm.New(v4.Shared(), nlm.Dial, &cfg.V3Meter.locks)
	id.programs, id.tasks = append(id.programs, locks.Programs()...), append(id.tasks, locks.Run)
	return id
}

// VanishedHostDelay is how long NotifyRestart waits for a client that answers nothing.
const VanishedHostDelay = nlm.VanishedHostDelay

// NotifyRestart tells an NFSv3 client to reclaim the locks that it has at the address server, which
// must be local. The client does so once for each value of recovery.
func NotifyRestart(ctx context.Context, server, client netip.Addr, recovery uint64) error {
	return nlm.NotifyRestart(ctx, server, client, recovery)
}

// nfsVersions dispatches the calls of the NFS program by version.
type nfsVersions struct{ v3, v4 oncrpc.Handler }

func (h nfsVersions) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	if call.Version == nfs3.Version {
		return h.v3.ServeRPC(call, reply)
	}
	return h.v4.ServeRPC(call, reply)
}

// Programs returns the value for Config.Programs.
func (id *Identity) Programs() []oncrpc.Program { return id.programs }

// Handlers returns the arguments for Server.ServeAddress.
func (id *Identity) Handlers() []oncrpc.Handler {
	all := make([]oncrpc.Handler, len(id.programs))
	for i := range id.programs {
		all[i] = id.programs[i].Handler
	}
	return all
}

// Run does the background work of all programs, NFSv4 included, until ctx ends.
func (id *Identity) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, task := range id.tasks {
		wg.Go(func() { task(ctx) })
	}
	wg.Wait()
}
