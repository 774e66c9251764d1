package nlm

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/vfs"
)

// fencedFS changes locks and shares only under the serving lease. A request can stall
// for seconds behind a grant, a recall or a read. If another node has taken over meanwhile,
// the request would undo what its client has since done there.
type fencedFS struct{ id *shared.Identity }

func (fs fencedFS) leased(ctx context.Context) bool { return fs.id.Gate.AwaitLease(ctx, fs.id.Valid) }

func (fs fencedFS) Lock(r *vfs.Request, f vfs.File, l vfs.Lock) (*vfs.Lock, error) {
	if !fs.leased(r.Context()) {
		return nil, cluster.EFENCED
	}
	return fs.id.FS.Lock(r, f, l)
}

func (fs fencedFS) Unlock(r *vfs.Request, f vfs.File, l vfs.Lock) error {
	if !fs.leased(r.Context()) {
		return cluster.EFENCED
	}
	return fs.id.FS.Unlock(r, f, l)
}

func (fs fencedFS) PutState(r *vfs.Request, f vfs.File, s vfs.State) error {
	if !fs.leased(r.Context()) {
		return cluster.EFENCED
	}
	return fs.id.FS.PutState(r, f, s)
}

func (fs fencedFS) DropState(r *vfs.Request, f vfs.File, id vfs.StateID, wait bool) error {
	if !fs.leased(r.Context()) {
		return cluster.EFENCED
	}
	return fs.id.FS.DropState(r, f, id, wait)
}

func (fs fencedFS) ReleaseClient(ctx context.Context, client uint64) error {
	if !fs.leased(ctx) {
		return cluster.EFENCED
	}
	return fs.id.FS.ReleaseClient(ctx, client)
}
