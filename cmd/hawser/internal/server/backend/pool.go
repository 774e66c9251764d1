package backend

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/wait"
)

// poolService changes the settings of pools, recovers them, and resolves paths. It needs only group 0.
type poolService struct {
	member *member.Node
}

// SetPool sets or clears the DNS name of a pool.
func (svc *poolService) SetPool(ctx context.Context, req api.PoolRequest) error {
	pool, err := registry.ParsePool(req.Name)
	if err != nil {
		return err
	}
	return svc.member.SetPoolDNSName(ctx, pool, req.DNSName)
}

// ResolvePath cleans a path and follows its junctions.
func (svc *poolService) ResolvePath(ctx context.Context, name string) (api.FilePath, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return api.FilePath{}, err
	}
	return api.NewFilePath(r.ResolvePath(name)), nil
}

// describePools lists the pools in this node's copy of group 0. The router adds their usage.
func describePools(m *member.Node) (list []api.Pool) {
	r, err := m.Registry()
	if err != nil {
		return nil
	}
	advice := m.PoolAdvice()
	for _, p := range r.Pools() {
		out := api.Pool{Name: registry.PoolTitle(p.Name), DNSName: p.DNSName, Nodes: []cluster.NodeID{}, Volumes: []string{}, Addresses: []string{}}
		for _, n := range p.Nodes {
			if out.Nodes = append(out.Nodes, n.ID); n.State == registry.NodeUp {
				out.NodesUp++
			}
		}
		for _, v := range p.Volumes {
			if v.State == registry.VolumeLive {
				out.Volumes = append(out.Volumes, v.Name)
			}
		}
		for _, a := range p.Addresses {
			out.Addresses = append(out.Addresses, a.Addr.String())
		}
		for _, a := range advice {
			if a.Pool == p.Name {
				out.Advice = append(out.Advice, a.Text)
			}
		}
		list = append(list, out)
	}
	return list
}

// inFirstPool reports whether this node answers for what belongs to no pool, in a call that runs
// on every pool. That is true in exactly one of them.
func inFirstPool(m *member.Node) bool {
	if r, err := m.Registry(); err == nil {
		for _, v := range r.Kept() {
			if !v.Orphaned() {
				return v.Pool == m.Pool()
			}
		}
	}
	return true
}

// orphanedVolumes returns the volumes that have had no replica since the cluster was recovered.
func orphanedVolumes(m *member.Node) []registry.Volume {
	r, err := m.Registry()
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(r.Kept(), func(v registry.Volume) bool { return !v.Orphaned() })
}

// orphanedUsers describes the orphaned volumes as users of a remote or a key, since nothing can
// show that they are not. Only the first pool lists them.
func orphanedUsers(m *member.Node) []string {
	users := []string{}
	if inFirstPool(m) {
		for _, v := range orphanedVolumes(m) {
			users = append(users, fmt.Sprintf("possibly volume %s, which has no replica that could tell", v.Title()))
		}
	}
	return users
}

// hasPools reports whether the cluster has more than one pool. One that has only volumes left counts.
func hasPools(m *member.Node) bool {
	r, err := m.Registry()
	return err == nil && len(r.Pools()) > 1
}

// wholePoolWait is how long a call waits for this node to open the volumes of its pool.
const wholePoolWait = 5 * time.Second

// requireWholePool returns a copy of e whose calls fail if they answer for all volumes of this
// node's pool while one is not open here. Their handlers would skip it, and so would every other
// pool. The status is exempt, because it must work without a quorum.
func requireWholePool(m *member.Node, e *api.Endpoints) *api.Endpoints {
	return e.Intercept(func(ctx context.Context, c *api.Call, next func(context.Context) error) error {
		if !c.CoversPool() || c.Route.Name == "Status" || !hasPools(m) {
			return next(ctx)
		}
		r, err := m.RegistryAt(ctx)
		if err != nil {
			return err
		}
		for deadline := time.Now().Add(wholePoolWait); ; {
			name := firstUnopened(r.Kept(), m.Pool(), m.Volumes())
			if name == "" {
				return next(ctx)
			}
			if time.Now().After(deadline) || !wait.Sleep(ctx, 50*time.Millisecond) {
				return cluster.EAGAIN.Errorf("volume %s is not open on node %s: see `hawser health`, and retry", name, m.Self())
			}
		}
	})
}

// firstUnopened returns the name of a pool's volume that has replicas but is not among open, or "".
func firstUnopened(all []registry.Volume, pool string, open []*member.Volume) string {
	for _, v := range all {
		if v.Pool == pool && !v.Orphaned() && !slices.ContainsFunc(open, func(x *member.Volume) bool { return x.Info.ID == v.ID }) {
			return v.Title()
		}
	}
	return ""
}
