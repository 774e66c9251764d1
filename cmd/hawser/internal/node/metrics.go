package node

import (
	"fmt"
	"strconv"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/cmd/hawser/internal/metrics"
	"github.com/hawserfs/hawser/datastore/collect"
)

// listenMetrics serves the node's metrics, if it is to.
func (n *Node) listenMetrics() (err error) {
	addr := n.conf.Listen.Metrics
	if addr == "" {
		return nil
	}
	if n.metrics, err = metrics.Listen(addr, n.fillMetrics, n.log); err != nil {
		return fmt.Errorf("listen.metrics %s: %w: it must be an address of this machine that no other program listens on", addr, err)
	}
	n.log.Info("serving metrics", "addr", n.metrics.Addr())
	return nil
}

// fillMetrics gives the numbers of now.
func (n *Node) fillMetrics(s metrics.Sink) {
	n.fillCluster(s)
	n.fillFront(s)
	n.fillDisks(s)
	n.fillJobs(s)
	n.fillReplication(s)
}

func (n *Node) fillReplication(s metrics.Sink) {
	for _, v := range n.repairs.volumes() {
		s.Set(metrics.UnderReplicated, float64(v.UnderReplicated()), v.Name())
	}
	c := n.data.placement.Counters()
	s.Set(metrics.HedgedPuts, float64(c.Hedged))
	s.Set(metrics.ReducedPuts, float64(c.Reduced))
}

func (n *Node) fillCluster(s metrics.Sink) {
	st := (&backend{n}).Status()
	s.Set(metrics.Info, 1, n.conf.Node.Name, n.version)
	s.Flag(metrics.Member, st.Cluster.Member)
	s.Flag(metrics.Serving, len(st.Serving) > 0)
	s.Set(metrics.Problems, float64(len(st.Cluster.Problems)))
	for _, x := range st.Cluster.Nodes {
		if x.State != "removed" {
			s.Flag(metrics.NodeUp, x.State == "up", string(x.ID))
			s.Flag(metrics.NodeSick, x.Sick != "", string(x.ID), metrics.SickReason(x.Sick))
			s.Flag(metrics.NodeDraining, x.Draining, string(x.ID))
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
	n.member.EachCommits(func(g cluster.GroupID, took meter.Snapshot) { s.Histogram(metrics.RaftCommit, took, number(g)) })
}

func (n *Node) fillFront(s metrics.Sink) {
	n.nfs.Each(func(op string, took meter.Snapshot, failed uint64) {
		s.Histogram(metrics.NFSOps, took, op)
		s.Set(metrics.NFSErrors, float64(failed), op)
	})
	f := n.frontEnd()
	if f == nil {
		return
	}
	x := f.server.Stats()
	s.Set(metrics.NFSConns, float64(x.Conns))
	s.Set(metrics.NFSCalls, float64(x.Calls))
	s.Set(metrics.NFSRejected, float64(x.Rejected))
	s.Set(metrics.NFSRefused, float64(x.Refused))
	s.Set(metrics.NFSReqMemory, float64(x.RequestMemory))
	serve := func(v *served) {
		if v == nil {
			return
		}
		clients, sessions, opens := v.program.Counts()
		id := number(v.id.ID)
		s.Set(metrics.NFSClients, float64(clients), id)
		s.Set(metrics.NFSSessions, float64(sessions), id)
		s.Set(metrics.NFSOpens, float64(opens), id)
	}
	serve(f.own.Load())
	for _, x := range f.floating() {
		serve(x.current())
	}
	hits, misses, bytes := f.fs.CacheStats()
	s.Set(metrics.CacheHits, float64(hits))
	s.Set(metrics.CacheMisses, float64(misses))
	s.Set(metrics.CacheBytes, float64(bytes))
}

func (n *Node) fillDisks(s metrics.Sink) {
	reg, err := n.member.Registry()
	for _, st := range n.disks.all() {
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
		s.Set(metrics.DiskBlobs, float64(st.Usage().Blobs), id...)
		s.Flag(metrics.DiskFailed, st.Failed() != nil, id...)
	}
	for _, x := range n.scrubs.status() {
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

func (n *Node) fillJobs(s metrics.Sink) {
	for _, v := range n.member.Volumes() {
		name := v.Name()
		n.fillRepair(s, v)
		if c, ok := n.data.collectors.Load(v.Info.ID); ok {
			x := c.(*collect.Collector).Counters()
			s.Set(metrics.CollectFreed, float64(x.Garbage), name)
			s.Set(metrics.CollectOrphan, float64(x.Orphans), name)
			s.Set(metrics.CollectMoved, float64(x.Moved), name)
			s.Set(metrics.CollectErrors, float64(x.Errors), name)
		}
	}
	for _, x := range n.packers.status() {
		s.Set(metrics.PackBytes, float64(x.Packed), x.Volume, "pack")
		s.Set(metrics.PackBytes, float64(x.Compacted), x.Volume, "compact")
		s.Set(metrics.PackBytes, float64(x.Joined), x.Volume, "join")
		s.Set(metrics.PackBlobs, float64(x.Blobs), x.Volume)
		s.Set(metrics.PackWaiting, float64(x.Waiting), x.Volume)
		s.Set(metrics.PackThin, float64(x.Thin), x.Volume)
		s.Set(metrics.PackErrors, float64(x.Errors), x.Volume)
	}
	for _, x := range n.recodes.status() {
		s.Set(metrics.RecodeBlobs, float64(x.Blobs), x.Volume)
		s.Set(metrics.RecodeBytes, float64(x.Bytes), x.Volume)
		s.Set(metrics.RecodeErrors, float64(x.Errors), x.Volume)
	}
}

// fillRepair tells of repair on the node that leads the volume: it alone knows.
func (n *Node) fillRepair(s metrics.Sink, v *member.Volume) {
	n.repairs.mu.Lock()
	r := n.repairs.runners[v.Info.ID]
	n.repairs.mu.Unlock()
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
