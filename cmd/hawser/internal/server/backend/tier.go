package backend

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/vfs/tier"
)

// applyTier sets the cold tier of c. No remote exists below the feature level that this needs.
func (b *Backend) applyTier(ctx context.Context, t api.Tier, c *cluster.Class) error {
	switch t.Remote {
	case "":
	case "none":
		c.Remote, c.RemoteAfter = 0, 0
	default:
		r, err := b.namedRemote(ctx, t.Remote)
		if err != nil {
			return err
		}
		c.Remote = r.ID
	}
	if t.RemoteAfter == "" {
		return nil
	}
	after, err := api.ParseRemoteAfter(t.RemoteAfter)
	if c.RemoteAfter = uint32(after); after != 0 && c.Remote == 0 {
		return cluster.EINVAL.Errorf("remote_after needs remote=NAME: see `hawser remote list`")
	}
	return err
}

func (b *Backend) describeTier(remote cluster.RemoteID, after uint32) (t api.Tier) {
	if remote == 0 {
		return t
	}
	t.Remote = fmt.Sprintf("#%d", remote) // if this node's registry lags
	if view, err := b.cfg.Member.Registry(); err == nil {
		if r, ok := view.Remote(remote); ok {
			t.Remote = r.Name
		}
	}
	if after != 0 {
		t.RemoteAfter = api.RemoteAfter(after).String()
	}
	return t
}

// checkObject fills in the health of a remote blob's only copy.
func (b *Backend) checkObject(ctx context.Context, c *api.FileCopy, o *volume.Object, verify bool) {
	ctx, cancel := context.WithTimeout(ctx, jobs.FetchTimeout)
	defer cancel()
	err := tier.Reader{Open: b.cfg.Remotes.Open}.Verify(ctx, o, verify)
	switch c.There = err == nil; {
	case c.There && verify:
		c.Health = "verified"
	case c.There:
		c.Health = "ok"
	case errors.Is(err, objstore.ErrNotFound):
		c.Health, c.Why = "missing", err.Error()
	case tier.Damaged(err):
		c.Health, c.Why = "damaged", err.Error()
	default:
		c.Health, c.Why = "not reached", err.Error()
	}
}
