package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/problem"
)

// statusTimeout is how long a status waits for other pools. `hawser health` waits longer.
const statusTimeout = 5 * time.Second

var statusRoute = Routes[slices.IndexFunc(Routes, func(r *Route) bool { return r.Name == "Status" })]

// status completes this node's status with the view of one node in each pool whose volumes it
// lacks. It needs no quorum, and a pool that does not answer becomes a problem.
func (rt *Router) status(ctx context.Context) (Status, error) {
	s, err := rt.handlers.Status(ctx)
	layout, notMember := rt.topology.Layout(ctx, false)
	if err != nil || notMember != nil {
		return s, err
	}
	own, replica := rt.topology.Pool()
	// Both pools replicate a volume that is moving.
	s.keepVolumes(func(v member.VolumeStatus) bool { return replica && v.Pool == own })
	others := slices.DeleteFunc(layout.poolsWithVolumes(), func(pool string) bool { return replica && pool == own })
	for _, a := range rt.ask(ctx, newCall(statusRoute, nil), others, statusTimeout) {
		if a.err != nil {
			s.reportSilent(a.pool, a.err)
			continue
		}
		other := a.result.Interface().(Status)
		other.keepVolumes(func(v member.VolumeStatus) bool { return v.Pool == a.pool })
		s.Merge(other)
		s.pool(a.pool).addAdvice(other.pool(a.pool).Advice)
	}
	slices.SortFunc(s.Cluster.Volumes, func(a, b member.VolumeStatus) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(s.Cluster.Groups, func(a, b member.GroupStatus) int { return cmp.Compare(a.ID, b.ID) })
	for _, v := range s.Cluster.Volumes {
		p := s.pool(v.Pool)
		p.Files, p.Bytes = p.Files+v.Files, p.Bytes+v.Bytes
	}
	return s, nil
}

// pool returns the entry of a pool, given the name in its record, or else a blank one.
func (s *Status) pool(name string) *Pool {
	if i := slices.IndexFunc(s.Pools, func(p Pool) bool { return p.Name == registry.PoolTitle(name) }); i >= 0 {
		return &s.Pools[i]
	}
	return &Pool{}
}

// addAdvice adds the advice of one of the pool's own nodes, which alone know its volumes' classes.
func (p *Pool) addAdvice(advice []string) {
	for _, text := range advice {
		if !slices.Contains(p.Advice, text) {
			p.Advice = append(p.Advice, text)
		}
	}
}

// Pooled reports whether some node names a pool.
func (s *Status) Pooled() bool {
	return slices.ContainsFunc(s.Pools, func(p Pool) bool { return p.Name != registry.PoolTitle("") })
}

// Leaderless reports whether group 0 has no leader, so that the states of nodes and stores are stale.
func (s *Status) Leaderless() bool {
	return slices.ContainsFunc(s.Cluster.Groups, func(g member.GroupStatus) bool { return g.ID == cluster.ClusterGroup && g.Leader == "" })
}

func (s *Status) reportSilent(pool string, err error) {
	s.pool(pool).Error = err.Error()
	p := problem.VolumesUnknown.New("", "the state of the volumes is unknown: this node has only the data role, and no node with their metadata responds")
	if title := registry.PoolTitle(pool); s.Pooled() {
		p = problem.VolumesUnknown.New(title, "the state of the volumes %v is unknown, because no node of pool %s responds", s.pool(pool).Volumes, title)
	}
	s.Cluster.Report(p)
}

// Merge adds the volumes, the problems and the risks of racks in the status of another pool's node.
func (s *Status) Merge(other Status) {
	c := &s.Cluster
	c.Volumes = append(c.Volumes, other.Cluster.Volumes...)
	s.Backups = append(s.Backups, other.Backups...)
	s.WritesBlocked = append(s.WritesBlocked, other.WritesBlocked...)
	for _, risk := range other.RackRisks {
		if !slices.Contains(s.RackRisks, risk) {
			s.RackRisks = append(s.RackRisks, risk)
		}
	}
	for _, g := range other.Cluster.Groups {
		if g.ID != cluster.ClusterGroup {
			g.Role = "none"
			c.Groups = append(c.Groups, g)
		}
	}
	for _, p := range other.Cluster.Details {
		if !slices.Contains(c.Problems, p.Text) {
			c.Report(p.ReportedBy(string(other.Cluster.Self)))
		}
	}
}

// keepVolumes drops the other volumes and their groups.
func (s *Status) keepVolumes(keep func(member.VolumeStatus) bool) {
	c := &s.Cluster
	c.Volumes = slices.DeleteFunc(c.Volumes, func(v member.VolumeStatus) bool { return !keep(v) })
	c.Groups = slices.DeleteFunc(c.Groups, func(g member.GroupStatus) bool {
		return g.ID != cluster.ClusterGroup && !slices.ContainsFunc(c.Volumes, func(v member.VolumeStatus) bool { return v.ID == g.ID })
	})
}
