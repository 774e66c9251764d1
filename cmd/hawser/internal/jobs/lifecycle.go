package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/clientname"
	"github.com/hawserfs/hawser/datastore/pace"
)

const (
	lifecycleRate = 20_000  // inodes per second, for all rules on a node
	previewRate   = 200_000 // inodes per second, for one dry run
	dirtyTimeout  = 20 * time.Second
	maxDirtyFiles = 1 << 17 // in one reply
)

// HandleLifecycle registers the job of lifecycle rules, peer.ServiceDirtyFiles and peer.ServiceFilesInUse.
func (j *Jobs) HandleLifecycle() {
	cfg, limit := j.cfg, pace.New(lifecycleRate)
	cfg.Peer.Handle(peer.ServiceDirtyFiles, cfg.serveDirtyFiles)
	cfg.Peer.Handle(peer.ServiceFilesInUse, cfg.serveFilesInUse)
	j.Handle(lifecycle.JobType, func(ctx context.Context, v *member.Volume, r *durable.Run) error {
		return cfg.lifecycleWorker(v, limit).Run(ctx, r)
	})
}

// PreviewLifecycle returns what a rule would do now.
func (j *Jobs) PreviewLifecycle(ctx context.Context, v *member.Volume, spec lifecycle.Spec) ([]lifecycle.Entry, error) {
	return j.cfg.lifecycleWorker(v, pace.New(previewRate)).Preview(ctx, spec)
}

// DueFiles returns what a purge rule deletes for each owner.
func (j *Jobs) DueFiles(ctx context.Context, v *member.Volume, spec lifecycle.Spec, q lifecycle.DueQuery) ([]lifecycle.UserDue, error) {
	return j.cfg.lifecycleWorker(v, pace.New(previewRate)).Due(ctx, spec, q)
}

func (cfg *Config) lifecycleWorker(v *member.Volume, limit *pace.Limit) lifecycle.Worker {
	return lifecycle.Worker{
		Volume: v, Net: cfg.safetyNet(v), DefaultTrash: cfg.KeepRemoved, Open: cfg.Remotes.OpenForCopies, Wait: limit.Wait, Logger: cfg.Logger,
		Now:       func() time.Time { return time.Unix(0, int64(v.Now())) },
		Confirmed: func() time.Time { return time.Unix(0, int64(v.ConfirmedTime())) },
		Dirty:     func(ctx context.Context) (map[cluster.Ino]bool, error) { return cfg.dirtyFiles(ctx, v) },
		InUse: func(ctx context.Context, inos []cluster.Ino) (map[cluster.Ino]bool, error) {
			return cfg.filesInUse(ctx, v, inos)
		},
		Source:   treescan.Of(v.Machine),
		Imported: cfg.importedPrefixes,
		Client:   func(id uint64) string { return clientname.Of(cfg.Member, id) },
		ReadBlob: cfg.blobsOf(v),
		Reclaiming: func() bool {
			r, err := cfg.Member.Registry()
			return err != nil || r.Grace(v.Record().Pool).Open()
		},
	}
}

// importedPrefixes implements lifecycle.Worker.Imported.
func (cfg *Config) importedPrefixes(remote cluster.RemoteID) (prefixes []string) {
	for _, v := range cfg.Member.Volumes() {
		for _, x := range importer.All(v.View()) {
			if x.Remote == remote {
				prefixes = append(prefixes, x.Prefix)
			}
		}
	}
	return prefixes
}

// dirtyFiles implements lifecycle.Worker.Dirty.
func (cfg *Config) dirtyFiles(ctx context.Context, v *member.Volume) (map[cluster.Ino]bool, error) {
	return askWriters(ctx, cfg, v, "uncommitted writes", peer.ServiceDirtyFiles, peer.NoBody{}, func() ([]cluster.Ino, error) {
		return cfg.localDirtyFiles(v.Info.ID)
	})
}

// filesInUse implements lifecycle.Worker.InUse.
func (cfg *Config) filesInUse(ctx context.Context, v *member.Volume, inos []cluster.Ino) (map[cluster.Ino]bool, error) {
	return askWriters(ctx, cfg, v, "open files", peer.ServiceFilesInUse, inos, func() ([]cluster.Ino, error) {
		return cfg.localFilesInUse(v.Info.ID, inos)
	})
}

// askWriters collects a set of files from every node that has a live writer in a volume. All must
// respond. local gives this node's answer.
func askWriters[Q any](ctx context.Context, cfg *Config, v *member.Volume, what string, service peer.Service, question Q, local func() ([]cluster.Ino, error)) (map[cluster.Ino]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, dirtyTimeout)
	defer cancel()
	if err := v.Sync(ctx); err != nil {
		return nil, err
	}
	ask := func(node cluster.NodeID) ([]cluster.Ino, error) {
		if node == cfg.Member.Self() {
			return local()
		}
		view, err := cfg.Member.Registry()
		if err != nil {
			return nil, err
		}
		n, ok := view.Node(node)
		if !ok {
			return nil, cluster.EAGAIN
		}
		return cfg.Peer.CallJSON[[]cluster.Ino](ctx, peer.Target{Addr: n.PeerAddr, Service: service, Group: v.Info.ID}, question)
	}
	files := map[cluster.Ino]bool{}
	for _, node := range v.View().Unconfirmed(&volume.Seal{}) {
		inos, err := ask(node)
		if err != nil {
			return nil, fmt.Errorf("failed to ask node %s for its %s: %w", node, what, err)
		}
		for _, ino := range inos {
			files[ino] = true
		}
	}
	return files, v.Sync(ctx) // a node may have flushed just before it responded
}

func (cfg *Config) localFilesInUse(id cluster.VolumeID, inos []cluster.Ino) ([]cluster.Ino, error) {
	fs := cfg.FS()
	if fs == nil {
		return nil, cluster.EAGAIN
	}
	return fs.FilesInUse(id, inos)
}

func (cfg *Config) serveFilesInUse(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	return req.ServeJSON(ctx, func(_ context.Context, inos []cluster.Ino) ([]cluster.Ino, error) {
		return cfg.localFilesInUse(req.Group, inos)
	})
}

func (cfg *Config) localDirtyFiles(id cluster.VolumeID) ([]cluster.Ino, error) {
	fs := cfg.FS()
	if fs == nil {
		return nil, cluster.EAGAIN
	}
	return fs.DirtyFiles(id)
}

func (cfg *Config) serveDirtyFiles(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	return req.ServeJSON(ctx, func(context.Context, peer.NoBody) ([]cluster.Ino, error) {
		inos, err := cfg.localDirtyFiles(req.Group)
		if err != nil || len(inos) > maxDirtyFiles {
			return nil, cluster.EAGAIN
		}
		return inos, nil
	})
}
