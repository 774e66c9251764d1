package nfsd

import (
	"context"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/mount"
	"github.com/hawserfs/hawser/nfsd/internal/nlm"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// IdentityConfig selects the programs of an Identity.
type IdentityConfig struct {
	V3   bool // serve NFSv3 and its side protocols
	NoV4 bool // refuse NFSv4; needs V3
	// Level returns the feature level; nil: the newest. NFSv3 locks need cluster.Level3.
	Level func() cluster.Level
}

// An Identity is the set of RPC programs of one virtual NFS server. They share the file
// system, exports, serving lease and request gate of its NFSv4 program.
type Identity struct {
	programs []oncrpc.Program
	tasks    []func(context.Context)
}

// NewIdentity returns the programs that accompany v4, whose Start must have returned.
func NewIdentity(v4 *nfs4.Program, cfg IdentityConfig) (*Identity, error) {
	id := &Identity{}
	id.tasks = append(id.tasks, v4.Run)
	id.programs = append(id.programs, oncrpc.Program{Number: proto.Program, MinVersion: proto.Version, MaxVersion: proto.Version, Handler: v4})
	if !cfg.V3 {
		return id, nil
	}
	id.programs = append(id.programs, mount.New(v4.Shared()))
	locks, err := nlm.New(nlm.Config{Identity: v4.Shared(), Dial: nlm.Dial, Level: cfg.Level})
	if err != nil {
		return nil, err
	}
	id.programs, id.tasks = append(id.programs, locks.Programs()...), append(id.tasks, locks.Run)
	return id, nil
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
