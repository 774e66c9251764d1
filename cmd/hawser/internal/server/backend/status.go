package backend

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/replication"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/impact"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// statusService gathers the state and the problems of this node's components.
type statusService struct {
	version   string
	servesNFS bool // this node has the nfs role
	member    *member.Node
	faults    *problem.Faults
	jobs      *jobs.Jobs
	remotes   *remotes.Pool
	disks     *disk.Service
	space     *datapath.Space
	hook      *hook.Runner
	logOutput *logging.Log // may be nil
	accessLog *accesslog.Log
	lookups   *lastgood.Store
	frontEnd  func() *failover.FrontEnd
	diagnose  func(*api.Status, []api.Export)
}

// Status returns this node's view of the cluster, with the problems of all its components.
// It never fails, and asks other nodes only briefly for their garbage when writes lack space.
func (svc *statusService) Status(context.Context) (api.Status, error) { return svc.current(), nil }

func (svc *statusService) current() api.Status {
	s := api.Status{Version: svc.version, Serving: []string{}, Cluster: svc.member.Status(), Pools: describePools(svc.member)}
	if svc.member.Excluded() { // whatever else fails here follows from that
		return s
	}
	svc.adviseOnLayout(&s)
	impact.ReportLostRacks(&s.Cluster)
	c := &s.Cluster
	svc.disks.Annotate(c)
	svc.addSpace(c.Volumes)
	if shortage := descriptors.Shortage(); shortage != "" {
		c.Report(problem.Descriptors.New(string(c.Self), "node %s is short of file descriptors: %s", c.Self, shortage))
	}
	c.Report(problem.Component.Each(string(c.Self), svc.faults.List())...)
	c.Report(svc.jobs.Problems()...)
	excuseFullStores(c)
	c.Report(svc.remotes.Problems()...)
	c.Report(svc.member.Secrets().Problems()...)
	c.Report(svc.member.Security().Problems()...)
	addBackupStatus(&s, svc.member)
	addClusterBackupStatus(&s, svc.member)
	c.Report(waitingSeals(svc.member, time.Now())...)
	c.Report(waitingRules(svc.member)...)
	c.Report(svc.hook.Problems()...)
	c.Report(svc.logOutput.Problems(c.Self)...)
	c.Report(svc.accessLog.Problems()...)
	s.Packing = svc.jobs.Packers.Status()
	s.Recoding = svc.jobs.Recoders.Status()
	addExportStatus(&s, svc.member)
	if r, err := svc.member.Registry(); err == nil {
		s.Notices = append(s.Notices, referralNotices(r)...)
	}
	svc.addFrontEndStatus(&s)
	s.Risks = append(s.Risks, svc.member.UncheckedAddresses()...)
	svc.diagnose(&s, currentExports(svc.member))
	c.Report(replication.SpareProblems(svc.jobs.Repairs.Volumes(), svc.space.Marks())...)
	for _, p := range c.Details {
		if p.Kind == problem.WritesBlocked {
			s.WritesBlocked = append(s.WritesBlocked, p.Subject)
		}
	}
	return s
}

// excuseFullStores withdraws the calls to delete files while all writes that lack space will get it.
func excuseFullStores(c *member.Status) {
	if !c.Details.Has(problem.SpaceReturning) || c.Details.Has(problem.NoSpace) {
		return
	}
	c.Details = slices.DeleteFunc(c.Details, func(p problem.Problem) bool {
		return p.Kind == problem.StoreFull || p.Kind == problem.AllStoresFull
	})
	c.Problems = c.Details.Texts()
}

// addSpace says for each volume how much data of its class fits on the disks.
func (svc *statusService) addSpace(volumes []member.VolumeStatus) {
	classes := map[cluster.VolumeID]cluster.Class{}
	for _, v := range svc.member.Volumes() {
		classes[v.Info.ID] = v.Class()
	}
	measured := map[cluster.Class]*member.VolumeStatus{} // most volumes share a class
	for i := range volumes {
		v := &volumes[i]
		switch class, open := classes[v.ID]; {
		case !open:
		case measured[class] != nil:
			v.Capacity, v.Available = measured[class].Capacity, measured[class].Available
		default:
			v.Capacity, _, v.Available = svc.space.Fit(v.ID, class)
			measured[class] = v
		}
	}
}

// adviseOnLayout says what the loss of a rack would stop, and tells this node's pool which other pools its data depends on.
func (svc *statusService) adviseOnLayout(s *api.Status) {
	if !impact.HasDomains(s.Cluster.Nodes) {
		return
	}
	stores, _ := svc.jobs.Repairs.Stores()
	layout := impact.NewLayout(s.Cluster, stores)
	for _, v := range svc.member.Volumes() {
		layout.AddVolume(v)
	}
	s.RackRisks = layout.RackRisks()
	own := registry.PoolTitle(svc.member.Pool())
	if i := slices.IndexFunc(s.Pools, func(p api.Pool) bool { return p.Name == own }); i >= 0 {
		s.Pools[i].Advice = append(s.Pools[i].Advice, layout.PoolAdvice()...)
	}
}

func (svc *statusService) addFrontEndStatus(s *api.Status) {
	c, self := &s.Cluster, string(s.Cluster.Self)
	if f := svc.frontEnd(); f != nil {
		s.Serving = f.Addrs()
		s.Notices = append(s.Notices, f.Notices()...)
		c.Report(f.DataServerProblems()...)
		c.Report(f.NameProblems()...)
		c.Report(lookupProblems(self, svc.lookups.Outages())...)
		c.Report(f.RDMAProblems()...)
		c.Report(f.ConnectionProblems()...)
		c.Report(requestProblems(self, f.Stats())...)
	}
	explained := c.Details.Has(problem.NotMember) || c.Details.Has(problem.NodeDataMissing) || c.Details.Has(problem.SelfSick)
	if len(s.Serving) == 0 && svc.servesNFS && !explained {
		c.Report(problem.NotServing.New(self, "node %s is not serving NFS", self))
	}
}

// lookupProblems reports the name services that fail on this node.
func lookupProblems(self string, outages []lastgood.Outage) (list problem.List) {
	const text = "lookups in %s fail on node %s, %s: %s"
	for _, o := range outages {
		if o.Waiting {
			list.Add(problem.LookupFailing, self, text, o.Service, self, "and requests that depend on them wait", o.Example)
		} else {
			list = append(list, problem.LookupFailing.New(self, text, o.Service, self, "which uses any earlier answers", o.Example).AsWarning())
		}
	}
	return list
}

// requestProblems reports the NFS requests that are stuck, and those whose handler has recently panicked.
func requestProblems(self string, stats oncrpc.Stats) (list problem.List) {
	if stats.Stuck > 0 {
		list.Add(problem.StuckRequests, self,
			"NFS requests on this node have been running for over a minute: see `hawser events --kind slow`")
	}
	if time.Since(stats.LastPanic) < problem.PanicShownFor {
		list.Add(problem.RequestPanicked, self, "NFS requests on node %s have failed with an internal error (%d so far, the last at %s)",
			self, stats.Panics, stats.LastPanic.UTC().Format(time.RFC3339))
	}
	return list
}
