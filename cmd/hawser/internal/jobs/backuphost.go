package jobs

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/tier"
)

// setsPatience is how long a restore waits for new replica sets. Without those of a code, it
// writes copies. Without those of a disk class, it fails and is retried.
const setsPatience = 30 * time.Second

// backupHost implements backup.Host for one run of a job.
type backupHost struct {
	*vfs.Job
	*tier.Mover
	jobs *Jobs
	v    *member.Volume
}

func (j *Jobs) newBackupHost(v *member.Volume, writer *vfs.Job) *backupHost {
	mover := j.cfg.newMover(v)
	mover.Writer = func(context.Context) (tier.Writer, error) { return writer, nil }
	return &backupHost{Job: writer, Mover: mover, jobs: j, v: v}
}

func (h *backupHost) Level() cluster.Level { return h.jobs.cfg.Member.Level() }

func (h *backupHost) Busy() bool { return h.jobs.cfg.Member.Busy() }

func (h *backupHost) Disks() (ssds, others int) {
	views, _ := h.jobs.cfg.Member.StoreViews(h.jobs.cfg.Tuning().LostAfter)
	for _, s := range views {
		switch {
		case !s.Up || s.Lost:
		case s.Disk == cluster.SSD:
			ssds++
		default:
			others++
		}
	}
	return ssds, others
}

func (h *backupHost) Remotes() (map[string]cluster.RemoteID, error) {
	r, err := h.jobs.cfg.Member.Registry()
	if err != nil {
		return nil, err
	}
	ids := map[string]cluster.RemoteID{}
	for _, remote := range r.Remotes() {
		if !remote.Removed {
			ids[remote.Name] = remote.ID
		}
	}
	return ids, nil
}

// Exports reads this node's table, so that a volume's backups do not depend on the quorum of group 0.
func (h *backupHost) Exports() (list []backup.Export, _ []backup.OuterDir, _ error) {
	store := h.jobs.cfg.Member.Exports()
	if err := store.Refresh(); err != nil {
		return nil, nil, err
	}
	table := store.Table()
	for _, e := range table.Exports {
		switch e.Dir.Volume {
		case exports.Root.Volume:
			list = append(list, backup.Export{Clients: exports.Texts(e.Rules)})
		case h.v.Info.ID:
			list = append(list, backup.Export{Dir: e.Dir.Ino, Clients: exports.Texts(e.Rules)})
		}
	}
	return list, outerDirs(table, h.v.Info.ID), nil
}

// outerDirs returns the directory of a volume's junction, and the exported ones above that.
func outerDirs(table *exports.Table, id cluster.VolumeID) (list []backup.OuterDir) {
	rules := map[exports.Dir][]exports.Rule{}
	for _, e := range table.Exports {
		rules[e.Dir] = e.Rules
	}
	var path string
	var outer cluster.VolumeID
	for _, dir := range table.Junctions.Above(id) {
		if dir.Volume == outer {
			path = path[:strings.LastIndex(path, "/")]
		} else {
			path, outer = table.Junctions.At(dir).Path, dir.Volume
		}
		if len(list) == 0 || len(rules[dir]) > 0 {
			list = append(list, backup.OuterDir{Volume: outer, Path: []byte(path), Clients: exports.Texts(rules[dir])})
		}
	}
	if len(list) > 0 {
		if inherits, stated := table.Inherits[table.Junctions.Of(id).ID]; stated {
			list[0].Inherits = &inherits
		}
	}
	return list
}

func (h *backupHost) Rules() backup.Rules { return lifecycle.Save(h.v.View()) }

func (h *backupHost) RestoreRule(ctx context.Context, rule backup.Rule, remotes backup.RemoteMap) error {
	return lifecycle.Restore(ctx, h.v, rule, remotes)
}

func (h *backupHost) PauseDeletions(ctx context.Context) error {
	return h.jobs.cfg.Member.PauseDeletions(ctx, true)
}

func (h *backupHost) Fits(f backup.Form) (bool, error) {
	err := h.jobs.Repairs.CheckDisks(f.Apply(cluster.Class{}))
	if errors.Is(err, cluster.EINVAL) {
		return false, nil
	}
	return err == nil, err
}

func (h *backupHost) AwaitSets(ctx context.Context, f backup.Form) {
	ctx, cancel := context.WithTimeout(ctx, setsPatience)
	defer cancel()
	suits := func(s volume.ReplicaSet) bool {
		return s.State == volume.Writable && s.Disk == f.Disk && s.Code == f.Code && (!f.Code.IsZero() || s.Copies == f.Copies)
	}
	special := !f.Code.IsZero() || f.Disk != cluster.AnyDisk
	for special && !slices.ContainsFunc(h.v.View().OpenSets(), suits) {
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return
		}
	}
}
