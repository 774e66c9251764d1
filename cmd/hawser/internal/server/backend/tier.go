package backend

import (
	"context"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// applyTier sets the cold tier of c.
func (svc *classService) applyTier(ctx context.Context, t api.Tier, c *cluster.Class) error {
	switch t.Remote {
	case "":
	case "none":
		c.Remote, c.RemoteAfter = 0, 0
	default:
		r, err := svc.namedRemote(ctx, t.Remote)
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

func describeTier(m *member.Node, remote cluster.RemoteID, after uint32) (t api.Tier) {
	if remote == 0 {
		return t
	}
	t.Remote = fmt.Sprintf("#%d", remote) // if this node's registry lags
	if view, err := m.Registry(); err == nil {
		if r, ok := view.Remote(remote); ok {
			t.Remote = r.Name
		}
	}
	if after != 0 {
		t.RemoteAfter = api.RemoteAfter(after).String()
	}
	return t
}
