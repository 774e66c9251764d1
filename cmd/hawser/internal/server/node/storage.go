package node

import (
	"cmp"
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs"
)

// hedgeAfter is placement.Config.Hedge. Only tests that check placement set it.
var hedgeAfter time.Duration

// startStorage creates the data path and starts the background jobs.
func (n *Node) startStorage() {
	c, local := &n.conf, n.disks.Server
	n.remotes = remotes.NewPool(n.member.Registry, n.log)
	n.remotes.Connect, n.remotes.Secrets = n.host.Remotes, n.member.Secrets()
	n.remotes.Directories = n.conf.Remotes.Directories
	n.peer.Handle(peer.ServiceRemotes, n.remotes.Handle)
	n.wg.Go(func() { n.remotes.Run(n.ctx, n.member.Self(), n.peer) })
	n.data = datapath.New(datapath.Config{
		Member: n.member, Peer: n.peer, Local: local, Marks: n.disks.Marks, LostAfter: n.lostAfter, Hedge: hedgeAfter,
		Report: func(p placement.Problem) { n.jobs.Scrubs.Report(p) }, Logger: n.log,
		FreeDelay: c.Store.FreeDelay, Collected: n.collected,
		Behind: func(id cluster.VolumeID) []cluster.StoreID { return n.jobs.Collectors.Behind(id) },
	})
	n.jobs = jobs.New(n.ctx, jobs.Config{
		Member: n.member, Peer: n.peer, Data: n.data, Remotes: n.remotes, FS: n.fileSystem, Logger: n.log, Runner: n.runner,
		FreeDelay: c.Store.FreeDelay, KeepRemoved: c.Volumes.KeepRemoved, Collect: n.host.Collect, Tuning: n.tuning, MaxInline: uint64(c.Pack.MaxInline),
		Pack:    jobs.Schedule{After: c.Pack.After, Every: c.Pack.Every},
		Recode:  jobs.Schedule{After: c.EC.After, Every: c.EC.Every},
		Sources: source.Opener{Node: cluster.NodeID(c.Node.Name), Directories: c.Migrate.Directories, Names: names(&c.NFS, nil, n.idLimits()).ID},
	})
	n.jobs.HandleLifecycle()
	n.peer.Handle(peer.ServiceMigrate, n.jobs.Migrations.Handle)
	n.wg.Go(n.jobs.Migrations.Wait)
	n.peer.Handle(peer.ServiceRepair, n.jobs.Repairs.Handle)
	n.peer.Handle(peer.ServiceGarbage, n.data.Returning.Handle)
	n.wg.Go(func() {
		<-n.ctx.Done()
		n.data.Returning.Close()
	})
	local.Makes(n.data.MakeShard)
	local.Pulls(n.data.Client, blob.PullLimits{Concurrent: 8, Rate: pullRate(c.Repair), Busy: n.member.Busy})
	n.peer.Handle(peer.ServiceScrub, n.jobs.Scrubs.Handle)
	n.wg.Go(func() { n.jobs.Scrubs.ForwardReports(n.ctx) })
	n.wg.Go(func() { n.jobs.Repairs.Poll(n.ctx) })
	n.wg.Go(func() { n.jobs.PurgeObjects(n.ctx) })
	local.Refuses(n.member.Purged)
	n.wg.Go(func() { n.jobs.Purge(n.ctx, local) })
}

// pullRate returns blob.PullLimits.Rate.
func pullRate(c conf.Repair) int64 { return cmp.Or(int64(c.Rate), blob.RateByDisks) }

// collected implements datapath.Config.Collected.
func (n *Node) collected(id cluster.VolumeID) uint64 {
	counters, _ := n.jobs.Collectors.Counters(id)
	return counters.Garbage
}

// startVolumeJobs runs the jobs of each volume. Some reach other pools through the backend.
func (n *Node) startVolumeJobs() {
	n.jobs.HandleBackups(n.conf.Backup.Directories, backup.InnerCalls{Include: n.backend.IncludeInBackup, JobsOf: n.backend.BackupJobs})
	n.jobs.HandleInnerSnapshots(n.backend.RaiseSnapshotSchedule)
	n.member.OnVolume(func(v *member.Volume) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if !n.closing {
			n.jobs.StartVolume(n.ctx, &n.wg, v)
		}
	})
}

// startScrub scrubs a local store until stop is called or the node stops.
func (n *Node) startScrub(id cluster.StoreID, d disk.Disk) (stop func()) {
	r, remove := n.jobs.Scrubs.Add(id, d.Store)
	d.ScrubbedBy(r)
	ctx, cancel := context.WithCancel(n.ctx)
	ended := make(chan struct{})
	n.wg.Go(func() {
		defer close(ended)
		n.jobs.Scrubs.Run(ctx, r)
	})
	n.wg.Go(func() { n.jobs.Scrubs.RecountAfterAbsence(ctx, id, r) })
	return func() {
		remove()
		cancel()
		<-ended
	}
}

// fileSystem implements jobs.Config.FS.
func (n *Node) fileSystem() *vfs.System {
	if f := n.frontEnd(); f != nil {
		return f.FS()
	}
	return nil
}
