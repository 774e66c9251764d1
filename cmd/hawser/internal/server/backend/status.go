package backend

import (
	"slices"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
)

// Status returns this node's view of the cluster, with the problems of all its components.
// It asks no other node.
func (b *Backend) Status() api.Status {
	s := api.Status{Version: b.cfg.Version, Serving: []string{}, Cluster: b.cfg.Member.Status()}
	c := &s.Cluster
	c.Report(problem.Component.Each(string(c.Self), b.cfg.Faults.List())...)
	c.Report(b.cfg.Jobs.Problems()...)
	c.Report(b.cfg.Remotes.Problems()...)
	b.addBackupStatus(&s)
	b.cfg.Disks.Annotate(c)
	c.Report(b.cfg.Hook.Problems()...)
	s.Packing = b.cfg.Jobs.Packers.Status()
	s.Recoding = b.cfg.Jobs.Recoders.Status()
	b.addExportStatus(&s)
	b.addFrontEndStatus(&s)
	for _, p := range c.Details {
		if p.Kind == problem.WritesBlocked {
			s.WritesBlocked = append(s.WritesBlocked, p.Subject)
		}
	}
	return s
}

func (b *Backend) addFrontEndStatus(s *api.Status) {
	c, self := &s.Cluster, string(s.Cluster.Self)
	if f := b.cfg.FrontEnd(); f != nil {
		s.Serving = f.Addrs()
		s.Notices = append(s.Notices, f.Notices()...)
		c.Report(f.DataServerProblems()...)
		if f.Stats().Stuck > 0 {
			c.Report(problem.StuckRequests.New(self, "NFS requests on this node have been running for over a minute: see `hawser events --kind slow`"))
		}
	}
	explained := c.Details.Has(problem.NotMember) || c.Details.Has(problem.SelfSick)
	if len(s.Serving) == 0 && slices.Contains(b.cfg.Conf.Node.Roles, "nfs") && !explained {
		c.Report(problem.NotServing.New(self, "node %s is not serving NFS", self))
	}
}
