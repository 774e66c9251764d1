package exporter

import (
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs"
)

// Queues describes all queues of the node. It uses only Member, Disks, Data and FrontEnd.
func (e *Exporter) Queues() map[monitor.Queue]ioqueue.Stats {
	all := map[monitor.Queue]ioqueue.Stats{}
	for _, d := range e.Disks.All() {
		all[readQueue("disk", d.Dir())] = d.ReadQueue()
		all[writeQueue("disk", d.Dir())] = d.WriteQueue()
	}
	for id, stats := range e.Data.Placement.PutQueues() {
		if stats.Admitted > 0 { // placement also knows stores that it has only read from
			all[writeQueue("store", number(id))] = stats
		}
	}
	f := e.FrontEnd()
	if f == nil {
		return all
	}
	all[writeQueue("requests", "")], all[readQueue("replies", "")] = f.MemoryQueues()
	all[writeQueue("dirty", "")] = ioqueue.Stats{} // the manual lists it, although no write is buffered
	for _, served := range f.Served() {
		all[writeQueue("copy", number(served.ID))] = served.Program.CopyQueue()
	}
	remotes := sync.OnceValue(e.remoteNames)
	for source, stats := range f.FS().ReadQueues() {
		id, known := "", true
		switch source.Kind {
		case vfs.FromStore:
			id = number(cluster.StoreID(source.ID))
		case vfs.FromHome:
			id = string(source.Node)
		case vfs.FromRemote:
			id, known = remotes()[cluster.RemoteID(source.ID)]
		}
		if known {
			all[readQueue(string(source.Kind), id)] = stats
		}
	}
	return all
}

func readQueue(kind, id string) monitor.Queue {
	return monitor.Queue{Direction: monitor.Reads, Kind: kind, ID: id}
}

func writeQueue(kind, id string) monitor.Queue {
	return monitor.Queue{Direction: monitor.Writes, Kind: kind, ID: id}
}

// remoteNames returns the names of the remotes that have not been removed.
func (e *Exporter) remoteNames() map[cluster.RemoteID]string {
	v, err := e.Member.Registry()
	if err != nil {
		return nil
	}
	names := map[cluster.RemoteID]string{}
	for _, r := range v.Remotes() {
		if !r.Removed {
			names[r.ID] = r.Name
		}
	}
	return names
}

func (e *Exporter) fillQueues(s metrics.Sink) {
	for q, stats := range e.Queues() {
		running, waiting := metrics.ReadQueueRunning, metrics.ReadQueueWaiting
		admitted, wait := metrics.ReadQueueAdmitted, metrics.ReadQueueWait
		if q.Direction == monitor.Writes {
			running, waiting = metrics.WriteQueueRunning, metrics.WriteQueueWaiting
			admitted, wait = metrics.WriteQueueAdmitted, metrics.WriteQueueWait
		}
		s.Set(running, float64(stats.Running), q.Kind, q.ID)
		s.Set(waiting, float64(stats.Waiting), q.Kind, q.ID)
		s.Set(admitted, float64(stats.Admitted), q.Kind, q.ID)
		s.Set(wait, stats.Waited.Seconds(), q.Kind, q.ID)
	}
}
