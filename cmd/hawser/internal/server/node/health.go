package node

import (
	"errors"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/internal/problem"
)

// diagnose returns backend.Config.Diagnose.
func (n *Node) diagnose() func(*api.Status, []api.Export) {
	doctor := n.startDoctor()
	return func(s *api.Status, exports []api.Export) {
		doctor.Annotate(s, exports)
		s.Cluster.Report(n.fillMark().Stores(s.Cluster.Stores)...)
		s.Cluster.Report(n.nodeDataFilling()...)
		if announcer := n.announcer.Load(); announcer != nil {
			s.Cluster.Report(announcer.Problems()...)
		}
	}
}

// severity returns the health of this node and of its pool, for /healthz.
func (n *Node) severity() problem.Severity { return health.Assess(n.backend.LocalStatus()).Status }

func (n *Node) fillMark() health.FillMark { return health.FillMarkOf(n.settings.Load().Store) }

func (n *Node) nodeDataFilling() problem.List {
	size, free := n.member.DirSpace()
	return n.fillMark().NodeData(n.member.Self(), size, free)
}

// startAnnouncer starts to run health.hook. A node without that setting only answers the other nodes.
func (n *Node) startAnnouncer() {
	announcer := hook.NewAnnouncer(hook.AnnouncerConfig{
		Node: n.member.Self(), Cluster: n.clusterName, Program: n.healthHook, Peers: n.monitor.HealthPeers, Logger: n.log,
		Problems: func() problem.List { return n.backend.LocalStatus().Cluster.Details },
	})
	n.announcer.Store(announcer)
	n.wg.Go(func() { announcer.Run(n.ctx) })
}

// healthHook implements hook.AnnouncerConfig.Program. A node that has not joined a cluster has nothing to announce.
func (n *Node) healthHook() (program string, timeout time.Duration) {
	c := n.settings.Load().Health
	if c.Hook == "" || !n.member.Member() {
		return "", 0
	}
	return c.Hook, c.HookTimeout
}

func (n *Node) clusterName() string {
	r, err := n.member.Registry()
	if err != nil {
		return ""
	}
	c, _ := r.Cluster()
	return c.Name
}

// answerAnnouncer implements monitor.Config.Health.
func (n *Node) answerAnnouncer(q hook.Question) (hook.Answer, error) {
	announcer := n.announcer.Load()
	if announcer == nil {
		return hook.Answer{}, errors.New("the server is starting")
	}
	return announcer.Answer(q)
}
