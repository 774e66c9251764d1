// Package exporter reads the current values of a node's metrics from its components.
package exporter

import (
	"strconv"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/vfs/home"
)

// An Exporter holds the components of a node that have metrics.
type Exporter struct {
	Version string
	Status  func() api.Status
	Monitor *monitor.Monitor
	Events  *eventlog.Log
	Member  *member.Node
	Disks   *disk.Service
	Data    *datapath.Path
	Jobs    *jobs.Jobs
	Remotes *remotes.Pool
	Homes   *home.Pool
	NFS     *nfs4.Meter
	NFS3    *nfsd.V3Meter
	Hook    *hook.Runner
	Exports *exports.Service
	// FrontEnd returns the running front-end, or nil if there is none.
	FrontEnd func() *failover.FrontEnd
	// LogOutput may be nil.
	LogOutput *logging.Log
	AccessLog *accesslog.Log
}

// Fill writes the current values to s.
func (e *Exporter) Fill(s metrics.Sink) {
	e.fillCluster(s)
	e.fillFront(s)
	e.fillHook(s)
	e.fillRequests(s)
	e.fillUsage(s)
	e.fillEvents(s)
	s.Set(metrics.LogDropped, float64(e.LogOutput.Dropped()))
	written, lost := e.AccessLog.Counts()
	s.Set(metrics.AccessLogRecords, float64(written))
	s.Set(metrics.AccessLogLost, float64(lost))
	e.fillDisks(s)
	e.fillQueues(s)
	e.fillJobs(s)
	e.fillQuotas(s)
	e.fillRemotes(s)
	e.fillSnapshots(s)
	e.fillReplication(s)
}

func (e *Exporter) fillReplication(s metrics.Sink) {
	for _, v := range e.Jobs.Repairs.Volumes() {
		s.Set(metrics.UnderReplicated, float64(v.UnderReplicated()), v.Name())
		var lost uint64
		for _, t := range v.View().StrandedTallies() {
			lost += t.Bytes
		}
		s.Set(metrics.VolumeLost, float64(lost), v.Name())
	}
	c := e.Data.Placement.Counters()
	s.Set(metrics.HedgedPuts, float64(c.Hedged))
	s.Set(metrics.ReducedPuts, float64(c.Reduced))
}

func (e *Exporter) fillCluster(s metrics.Sink) {
	st := e.Status()
	fillBackups(s, st.Backups)
	s.Set(metrics.Info, 1, string(e.Member.Self()), e.Version)
	s.Flag(metrics.Member, st.Cluster.Member)
	s.Flag(metrics.Serving, len(st.Serving) > 0)
	s.Set(metrics.Problems, float64(len(st.Cluster.Problems)))
	s.Problems(st.Cluster.Details)
	for _, x := range st.Cluster.Nodes {
		if x.State != "removed" {
			s.Flag(metrics.NodeUp, x.State == "up", string(x.ID))
			s.Flag(metrics.NodeSick, x.Sick != "", string(x.ID), metrics.SickReason(x.Sick))
			s.Flag(metrics.NodeMaintenance, x.InMaintenance(), string(x.ID))
			s.Flag(metrics.NodeDraining, x.Draining, string(x.ID))
		}
	}
	for _, p := range st.Pools {
		for _, node := range p.Nodes {
			s.Set(metrics.NodePool, 1, string(node), p.Name)
		}
		for _, volume := range p.Volumes {
			s.Set(metrics.VolumePool, 1, volume, p.Name)
		}
	}
	for _, x := range st.Cluster.Identities {
		id := []string{number(x.ID), x.Address, string(x.Node)}
		s.Flag(metrics.IdentityServed, x.State == "serving", id...)
		s.Set(metrics.IdentityClients, float64(x.Clients), id...)
	}
	for _, x := range st.Cluster.Stores {
		id := []string{number(x.ID), string(x.Node)}
		s.Flag(metrics.StoreUp, x.Up, id...)
		s.Flag(metrics.StoreFull, x.Full, id...)
		s.Set(metrics.StoreCapacity, float64(x.Capacity), id...)
		s.Set(metrics.StoreFree, float64(x.Free), id...)
		s.Set(metrics.StoreLive, float64(x.Used), id...)
	}
	for _, x := range st.Cluster.Volumes {
		s.Set(metrics.VolumeFiles, float64(x.Files), x.Name)
		s.Set(metrics.VolumeBytes, float64(x.Bytes), x.Name)
		for health, sets := range map[string]int{
			"healthy": x.Sets.Healthy, "degraded": x.Sets.Degraded, "lost": x.Sets.Lost, "reduced": x.Sets.Reduced, "moving": x.Sets.Moving,
		} {
			s.Set(metrics.VolumeSets, float64(sets), x.Name, health)
		}
	}
	for _, x := range st.Cluster.Groups {
		id := number(x.ID)
		s.Set(metrics.RaftTerm, float64(x.Term), id)
		s.Set(metrics.RaftApplied, float64(x.Applied), id)
		s.Flag(metrics.RaftLeader, x.Role == "leader", id)
		s.Flag(metrics.RaftKnown, x.Leader != "", id)
	}
	e.Member.EachCommits(func(g cluster.GroupID, took meter.Snapshot) { s.Histogram(metrics.RaftCommit, took, number(g)) })
	for _, v := range e.Member.Volumes() {
		id, leases := number(v.Info.ID), v.Group.LeasedReads().Stats()
		s.Set(metrics.RaftLocalReads, float64(leases.Local), id)
		s.Set(metrics.RaftRemoteReads, float64(leases.Fallback), id)
		s.Set(metrics.RaftLeaseWait, leases.Delay.Seconds(), id)
	}
}

func (e *Exporter) fillFront(s metrics.Sink) {
	record := func(op string, took meter.Snapshot, failed uint64) {
		s.Histogram(metrics.NFSOps, took, op)
		s.Set(metrics.NFSErrors, float64(failed), op)
	}
	e.NFS.Each(record)
	read, written, refused := e.NFS.Direct()
	s.Set(metrics.PNFSBytes, float64(read), "read")
	s.Set(metrics.PNFSBytes, float64(written), "write")
	s.Set(metrics.PNFSRefused, float64(refused))
	e.NFS3.Each(func(op string, took meter.Snapshot, failed uint64) { record("V3_"+op, took, failed) })
	f := e.FrontEnd()
	if f == nil {
		return
	}
	x := f.Stats()
	s.Set(metrics.NFSConns, float64(x.Conns))
	s.Set(metrics.NFSCalls, float64(x.Calls))
	s.Set(metrics.NFSRejected, float64(x.Rejected))
	s.Set(metrics.NFSRefused, float64(x.Refused))
	s.Set(metrics.NFSReqMemory, float64(x.RequestMemory))
	s.Set(metrics.NFSStuck, float64(x.Stuck))
	s.Set(metrics.NFSPanics, float64(x.Panics))
	s.Set(metrics.RDMAConns, float64(x.RDMA.Conns))
	s.Set(metrics.RDMAMemory, float64(x.RDMA.Registered))
	s.Set(metrics.RDMACalls, float64(x.RDMA.Calls))
	s.Set(metrics.RDMAErrors, float64(x.RDMA.Errors))
	s.Set(metrics.RDMABytes, float64(x.RDMA.Pulled), "in")
	s.Set(metrics.RDMABytes, float64(x.RDMA.Pushed), "out")
	for _, v := range f.Served() {
		clients, sessions, opens := v.Program.Counts()
		id := number(v.ID)
		s.Set(metrics.NFSClients, float64(clients), id)
		s.Set(metrics.NFSSessions, float64(sessions), id)
		s.Set(metrics.NFSOpens, float64(opens), id)
	}
	memory, ssd := f.FS().Cache().Usage()
	s.Set(metrics.CacheHits, float64(memory.Hits))
	s.Set(metrics.CacheMisses, float64(memory.Misses))
	s.Set(metrics.CacheBytes, float64(memory.Bytes))
	s.Set(metrics.CachePinned, float64(memory.Pinned))
	s.Set(metrics.CachePrefetches, float64(memory.Prefetches))
	s.Set(metrics.DiskCacheHits, float64(ssd.Hits))
	s.Set(metrics.DiskCacheMisses, float64(ssd.Misses))
	s.Set(metrics.DiskCacheErrors, float64(ssd.Errors))
	s.Set(metrics.DiskCacheBytes, float64(ssd.Bytes))
	s.Set(metrics.DiskCachePinned, float64(ssd.Pinned))
	homes := e.Homes.Stats()
	s.Set(metrics.HomeLoads, float64(homes.Loads))
	s.Set(metrics.HomeFallbacks, float64(homes.Fallbacks))
	s.Set(metrics.HomeBytes, float64(homes.Bytes), "in")
	s.Set(metrics.HomeBytes, float64(f.FS().ServedToPeers()), "out")
	s.Set(metrics.HomesAvoided, float64(homes.Avoided))
}

func (e *Exporter) fillDisks(s metrics.Sink) {
	reg, err := e.Member.Registry()
	for _, st := range e.Disks.All() {
		id := []string{"", st.Dir()}
		if err == nil {
			if record, ok := reg.StoreByUUID(st.UUID()); ok {
				id[0] = number(record.ID)
			}
		}
		c := st.Counters()
		s.Histogram(metrics.DiskSyncs, c.Syncs, id...)
		s.Set(metrics.DiskWritten, float64(c.Written), id...)
		s.Set(metrics.DiskRead, float64(c.Read), id...)
		s.Set(metrics.DiskDamaged, float64(c.Damaged), id...)
		s.Set(metrics.DiskBlobs, float64(st.RecentUsage().Blobs), id...)
		s.Flag(metrics.DiskFailed, st.Failed() != nil, id...)
	}
	for _, x := range e.Jobs.Scrubs.Status() {
		id, last := number(x.Store), 0.0
		if !x.State.Last.IsZero() {
			last = float64(x.State.Last.Unix())
		}
		s.Flag(metrics.ScrubRunning, x.Running, id)
		s.Set(metrics.ScrubDone, x.Done, id)
		s.Set(metrics.ScrubLast, last, id)
		s.Set(metrics.ScrubBad, float64(x.State.Counts.Bad+x.State.Counts.Missing), id)
		s.Set(metrics.ScrubFailed, float64(uint64(len(x.State.Problems))+x.State.Lost), id)
		s.Set(metrics.ScrubDoubts, float64(x.Doubts), id)
	}
}

func (e *Exporter) fillJobs(s metrics.Sink) {
	for _, v := range e.Member.Volumes() {
		name := v.Name()
		e.fillRepair(s, v)
		if x, ok := e.Jobs.Collectors.Counters(v.Info.ID); ok {
			s.Set(metrics.CollectFreed, float64(x.Garbage), name)
			s.Set(metrics.CollectOrphan, float64(x.Orphans), name)
			s.Set(metrics.CollectMoved, float64(x.Moved), name)
			s.Set(metrics.CollectErrors, float64(x.Errors), name)
		}
	}
	for _, x := range e.Jobs.Packers.Status() {
		s.Set(metrics.PackBytes, float64(x.Packed), x.Volume, "pack")
		s.Set(metrics.PackBytes, float64(x.Compacted), x.Volume, "compact")
		s.Set(metrics.PackBytes, float64(x.Joined), x.Volume, "join")
		s.Set(metrics.PackBlobs, float64(x.Blobs), x.Volume)
		s.Set(metrics.PackWaiting, float64(x.Waiting), x.Volume)
		s.Set(metrics.PackInline, float64(x.Inline), x.Volume)
		s.Set(metrics.PackThin, float64(x.Thin), x.Volume)
		s.Set(metrics.PackErrors, float64(x.Errors), x.Volume)
	}
	for _, x := range e.Jobs.Recoders.Status() {
		s.Set(metrics.RecodeBlobs, float64(x.Blobs), x.Volume)
		s.Set(metrics.RecodeBytes, float64(x.Bytes), x.Volume)
		s.Set(metrics.RecodeErrors, float64(x.Errors), x.Volume)
	}
}

// fillRepair writes the repair metrics. Only the leader knows the pending moves.
func (e *Exporter) fillRepair(s metrics.Sink, v *member.Volume) {
	r := e.Jobs.Repairs.Runner(v.Info.ID)
	if r == nil {
		return
	}
	x, name := r.Status(), v.Name()
	s.Set(metrics.RepairDone, float64(x.Totals.Done), name)
	s.Set(metrics.RepairFailed, float64(x.Totals.Failed), name)
	s.Set(metrics.RepairBlobs, float64(x.Totals.Blobs), name)
	s.Set(metrics.RepairBytes, float64(x.Totals.Bytes), name)
	if !x.Leads {
		return
	}
	left, stuck, reasons := uint64(0), 0, map[string]int{}
	for _, m := range x.Moves {
		left += m.AllBytes - min(m.Bytes, m.AllBytes)
	}
	for _, w := range x.Waits {
		left += w.Bytes
		reasons[w.Reason]++
		if w.Why != "" {
			stuck++
		}
	}
	s.Set(metrics.RepairMoves, float64(len(x.Moves)), name)
	s.Set(metrics.RepairLeft, float64(left), name)
	s.Set(metrics.RepairStuck, float64(stuck), name)
	for reason, n := range reasons {
		s.Set(metrics.RepairWaiting, float64(n), name, reason)
	}
}

// number writes an id.
func number[T cluster.StoreID | cluster.GroupID | cluster.IdentityID](id T) string {
	return strconv.FormatUint(uint64(id), 10)
}
