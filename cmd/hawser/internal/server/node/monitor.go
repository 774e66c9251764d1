package node

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/exporter"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/optrace"
)

// startMonitor starts to count requests, and to save and share events.
func (n *Node) startMonitor(events *eventlog.File) {
	parts := &exporter.Exporter{Member: n.member, Disks: n.disks, Data: n.data, FrontEnd: n.frontEnd}
	n.monitor = monitor.New(monitor.Config{
		Self: n.member.Self(), Catalog: backend.NewCatalog(n.member), Peer: n.peer, Events: n.events, Disks: n.diskLogs, Jobs: n.listJobs,
		Activity: n.conf.NFS.Activity, SlowOps: n.conf.Log.SlowOps, Openers: n.openers, Queues: parts.Queues, Logger: n.log,
		Host: func() monitor.HostFacts { return doctor.Facts(*n.settings.Load(), n.version) }, Probe: n.probeHardware,
		Totals: n.exports.Totals(), FrontEnds: n.otherFrontEnds, MeasureDisk: n.measureDisk,
		AccessLog: n.accessLog, SupportFile: n.supportFile, CancelWarmUps: n.users.CancelWarmUps, Health: n.answerAnnouncer,
	})
	n.wg.Go(func() { n.monitor.Run(n.ctx) })
	n.wg.Go(func() { events.Run(n.ctx) })
}

// otherFrontEnds returns the other members of this node's pool that can serve clients.
func (n *Node) otherFrontEnds() (others []monitor.Node) {
	r, err := n.member.Registry()
	if err != nil {
		return nil
	}
	pool := n.member.Pool()
	for _, other := range r.Nodes() {
		serves := other.Pool == pool && other.Roles&registry.RoleNFS != 0 && other.State != registry.NodeRemoved
		if serves && other.ID != n.member.Self() {
			others = append(others, monitor.Node{ID: other.ID, Addr: other.PeerAddr})
		}
	}
	return others
}

// openers returns the clients that this node knows may have a file open in one of some volumes. After a
// failover or a move, a front-end learns of an open only when it is used, so the volumes' records count too.
func (n *Node) openers(volumes []cluster.VolumeID) (clients []uint64) {
	for _, id := range volumes {
		v, err := n.member.Volume(id)
		if err != nil {
			continue // it is in another pool
		}
		for client, ok := v.View().AnyClient(); ok; client, ok = v.View().NextClient(client + 1) {
			clients = append(clients, client)
		}
	}
	front := n.frontEnd()
	if front == nil {
		return clients
	}
	for _, id := range front.Served() {
		clients = append(clients, id.Program.Openers(volumes)...)
	}
	return clients
}

func (n *Node) diskLogs() map[string]*optrace.IOLog {
	logs := map[string]*optrace.IOLog{}
	for _, d := range n.disks.All() {
		logs[d.Dir()] = d.IOLog()
	}
	return logs
}
