package jobs

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/runner"
)

const tidyEvery = 30 * time.Second

// Migrations runs a node's part in migrations.
type Migrations struct {
	cfg     *Config
	ctx     context.Context // ends when the node stops
	helper  migrate.Helper
	helping sync.RWMutex // read-locked by each task of another node
}

// A migrationRequest is a call of peer.ServiceMigrate, in JSON. One field is set.
type migrationRequest struct {
	Examine *source.Location `json:"examine,omitempty"`
	Task    *migrate.Task    `json:"task,omitempty"`
	// Parents accompanies Examine, and asks for that many directories above the source.
	Parents int `json:"parents,omitempty"`
}

type migrationReply struct {
	Fingerprint source.Fingerprint `json:"fingerprint,omitzero"`
	Outcomes    []migrate.Outcome  `json:"outcomes,omitempty"`
	Parents     []source.Parent    `json:"parents,omitempty"`
}

// run runs the volume's migrations that this node is responsible for. They have a scheduler of their
// own, because one with a local source runs on the node that has it, and not on the volume's leader.
func (m *Migrations) run(ctx context.Context, v *member.Volume) {
	cfg := m.cfg
	s := durable.Scheduler{
		Records: v, Title: migrate.Title, Logger: cfg.Logger.With("volume", v.Name()),
		Runs: func(j volume.Job) bool {
			if x, _ := migrate.Decode(j); x.Node != "" {
				return x.Node == cfg.Member.Self()
			}
			return cfg.maintains(v)
		},
		Handlers: map[string]durable.Handler{migrate.JobType: func(ctx context.Context, r *durable.Run) error {
			migrator, err := m.migrator(ctx, v)
			if err != nil {
				return err
			}
			migrator.Helpers = m.helpers(v)
			return migrator.Run(ctx, r)
		}},
	}
	job := s.Job(func() bool { return v.Record().State == registry.VolumeLive })
	job.Name, job.Report = "migrations", func() []runner.Status { return nil } // runRecords lists all records
	m.addTidying(&job, v)
	defer wakeOn[volume.EventJobs](v, job.Wake)()
	cfg.runOn(ctx, v, job)
}

// addTidying makes a job also run migrate.Tidy, periodically while a failed migration is a health problem.
func (m *Migrations) addTidying(job *runner.Job, v *member.Volume) {
	step, pause := job.Step, job.Pause
	anyFailed := func() bool {
		return slices.ContainsFunc(v.View().Jobs(migrate.JobType), func(j volume.Job) bool { return j.State == volume.JobFailed })
	}
	job.Step = func(ctx context.Context) error {
		if err := step(ctx); err != nil || !anyFailed() || !m.cfg.maintains(v) {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, tidyEvery)
		defer cancel()
		return migrate.Tidy(ctx, v)
	}
	job.Pause = func() time.Duration {
		if anyFailed() {
			return min(pause(), tidyEvery)
		}
		return pause()
	}
}

func (m *Migrations) migrator(ctx context.Context, v *member.Volume) (migrate.Migrator, error) {
	writer, err := m.cfg.writer(ctx, v.Info.ID)
	return migrate.Migrator{
		Volume: v, Writer: writer, WaitApplied: v.Group.WaitApplied, ReadBlob: m.cfg.blobsOf(v),
		Open: m.cfg.Sources.Open, Logger: m.cfg.Logger, Net: m.cfg.safetyNet(v),
		Ask: func(ctx context.Context, node cluster.NodeID, t *migrate.Task) ([]migrate.Outcome, error) {
			reply, err := m.call(ctx, v, node, migrationRequest{Task: t})
			return reply.Outcomes, err
		},
	}, err
}

// DryRun runs migrate.Migrator.DryRun on this node.
func (m *Migrations) DryRun(
	ctx context.Context, v *member.Volume, spec migrate.Spec, force bool, found func(string, migrate.Finding),
) (migrate.Preview, error) {
	migrator := migrate.Migrator{Volume: v, Open: m.cfg.Sources.Open, Net: m.cfg.safetyNet(v)}
	return migrator.DryRun(ctx, spec, force, found)
}

// nodeNotUp is the only result of unfit that starting the node ends.
const nodeNotUp = "is not up"

// unfit returns why a node cannot write to a volume, or "".
func (m *Migrations) unfit(v *member.Volume, id cluster.NodeID) string {
	view, err := m.cfg.Member.Registry()
	if err != nil {
		return ""
	}
	switch n, ok := view.Node(id); {
	case !ok:
		return "is not in the cluster"
	case !n.Roles.Has(registry.RoleNFS):
		return "does not have the nfs role"
	case n.Pool != v.Record().Pool:
		return "is not in the pool of the volume"
	case n.State != registry.NodeUp:
		return nodeNotUp
	}
	return ""
}

// helpers returns the other nodes that serve a volume.
func (m *Migrations) helpers(v *member.Volume) (nodes []cluster.NodeID) {
	view, err := m.cfg.Member.Registry()
	if err != nil {
		return nil
	}
	for _, n := range view.Nodes() {
		if n.ID != m.cfg.Member.Self() && m.unfit(v, n.ID) == "" {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

// Examine opens a source on a node, to check that a migration into v can read it there.
func (m *Migrations) Examine(ctx context.Context, v *member.Volume, node cluster.NodeID, l source.Location) (source.Fingerprint, error) {
	if reason := m.unfit(v, node); reason != "" && !l.IsNFS() {
		return source.Fingerprint{}, cluster.EINVAL.Errorf("node %s %s: name another with --node", node, reason)
	}
	reply, err := m.examineAt(ctx, v, node, migrationRequest{Examine: &l})
	return reply.Fingerprint, err
}

// Parents runs source.Opener.Parents on a node.
func (m *Migrations) Parents(ctx context.Context, v *member.Volume, node cluster.NodeID, l source.Location, n int) ([]source.Parent, error) {
	reply, err := m.examineAt(ctx, v, node, migrationRequest{Examine: &l, Parents: n})
	return reply.Parents, err
}

func (m *Migrations) examineAt(ctx context.Context, v *member.Volume, node cluster.NodeID, q migrationRequest) (migrationReply, error) {
	if node == m.cfg.Member.Self() {
		return m.examine(ctx, q)
	}
	return m.call(ctx, v, node, q)
}

func (m *Migrations) examine(ctx context.Context, q migrationRequest) (a migrationReply, _ error) {
	tree, err := m.cfg.Sources.Open(ctx, *q.Examine)
	if err != nil {
		return a, err
	}
	tree.Root.Close(ctx)
	a.Fingerprint = tree.Fingerprint
	if q.Parents > 0 {
		a.Parents, err = m.cfg.Sources.Parents(ctx, *q.Examine, q.Parents)
	}
	return a, err
}

func (m *Migrations) call(ctx context.Context, v *member.Volume, node cluster.NodeID, q migrationRequest) (migrationReply, error) {
	view, err := m.cfg.Member.Registry()
	if err != nil {
		return migrationReply{}, err
	}
	n, _ := view.Node(node) // the call fails without an address
	return m.cfg.Peer.CallJSON[migrationReply](ctx, peer.Target{Addr: n.PeerAddr, Node: node, Service: peer.ServiceMigrate, Group: v.Info.ID}, q)
}

// Handle serves peer.ServiceMigrate.
func (m *Migrations) Handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	return req.ServeJSON(ctx, func(ctx context.Context, q migrationRequest) (a migrationReply, err error) {
		switch {
		case q.Examine != nil:
			a, err = m.examine(ctx, q)
		case q.Task != nil:
			a.Outcomes, err = m.help(ctx, req.Group, q.Task)
		default:
			err = cluster.ENOTSUP
		}
		if err != nil {
			return a, peer.TextError(fmt.Sprintf("%.1000s", err))
		}
		return a, nil
	})
}

func (m *Migrations) help(ctx context.Context, id cluster.VolumeID, t *migrate.Task) ([]migrate.Outcome, error) {
	v, err := m.cfg.Member.Volume(id)
	if err != nil {
		return nil, err
	}
	ctx, end := v.While(ctx)
	defer end()
	defer context.AfterFunc(m.ctx, end)()
	m.helping.RLock()
	defer m.helping.RUnlock()
	if m.ctx.Err() != nil {
		return nil, cluster.EAGAIN
	}
	migrator, err := m.migrator(ctx, v)
	if err != nil {
		return nil, err
	}
	return m.helper.Execute(ctx, migrator, t)
}

// Wait blocks until the node stops and the tasks of other nodes have ended, so that none reads a closed volume.
func (m *Migrations) Wait() {
	<-m.ctx.Done()
	m.helping.Lock()
	defer m.helping.Unlock()
	m.helper.Close()
}

// Stalled returns why no node can run an active migration, or "".
func (m *Migrations) Stalled(v *member.Volume, x *migrate.Migration) string {
	if !x.Active() || x.Node == "" {
		return ""
	}
	reason, remedy := m.unfit(v, x.Node), "migrate again with --node"
	switch reason {
	case "":
		return ""
	case nodeNotUp:
		remedy = "start that node, or " + remedy
	}
	return fmt.Sprintf("it waits for node %s, which has its source and %s: %s", x.Node, reason, remedy)
}

func (m *Migrations) problems(v *member.Volume) (list problem.List) {
	for _, x := range migrate.All(v.View()) {
		if reason := m.Stalled(v, &x); reason != "" {
			list.Add(problem.JobFailing, v.Name(), "migration to %q: %s", x.Path, reason)
		}
	}
	return list
}
