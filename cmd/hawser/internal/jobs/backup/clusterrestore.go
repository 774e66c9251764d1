package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

const restoreRecord = "restore"

// A RestoreStage says how far the restore of a whole cluster is. The numbers are stored.
type RestoreStage uint8

// The stages, in their order.
const (
	RestoringVolumes RestoreStage = iota // nothing is exported
	ExportsRestored                      // clients may use the cluster, so no earlier step is repeated
	ClassesRestored                      // the conversions for backups without classes have begun, which is the last step
)

// A ClusterRestore is the progress of the restore of a whole cluster. A command does the work, and
// records here what a repetition must know.
type ClusterRestore struct {
	Repository uint64 `json:"repository"` // its ID; 0 if there is no restore
	Location   string `json:"location"`
	Backup     uint64 `json:"backup"`
	// Key is this cluster's name for the repository's key, which new backups of the cluster inherit.
	Key string `json:"key,omitempty"`
	// Pinned means that the administrator has chosen Backup, so the volumes get their backups of that time.
	Pinned bool         `json:"pinned,omitempty"`
	Stage  RestoreStage `json:"stage,omitempty"`
	// Omitted names the volumes that had no backup.
	Omitted []string `json:"omitted,omitempty"`
	// Skipped has the numbers of the entries of the dump that have failed, and that a repetition tries again.
	Skipped []int `json:"skipped,omitempty"`
	// TakenOver means that the entries that concern the old cluster's addresses and buckets were applied.
	TakenOver bool `json:"taken_over,omitempty"`

	// Unfit counts the settings of the volumes' backups that have failed, and that a repetition tries again.
	Unfit int `json:"unfit,omitempty"`
	// Lost describes what the steps that are not repeated have left out.
	Lost []string `json:"lost,omitempty"`
}

// RestoreOf returns the cluster's last restore, or the zero value.
func RestoreOf(v registry.View) ClusterRestore {
	p, _ := decodeClusterRecord[ClusterRestore](v.BackupRecord(restoreRecord)) // a change reports the error
	return p
}

// Unfinished reports whether a repetition of the command has work to do.
func (p *ClusterRestore) Unfinished() bool {
	return p.Repository != 0 && (p.Stage < ClassesRestored || len(p.Skipped)+p.Unfit > 0)
}

// WayToStartAgain tells the administrator how to restore another backup.
func (p *ClusterRestore) WayToStartAgain() string {
	const deleteAll = "delete every volume with `hawser volume delete NAME --now`, and repeat the command"
	if p.Stage == RestoringVolumes {
		return "run `hawser backup cancel DEST`, " + deleteAll
	}
	return deleteAll
}

// Problem describes an unfinished restore.
func (p *ClusterRestore) Problem() string {
	state := fmt.Sprintf("%d of its settings have failed", len(p.Skipped)+p.Unfit)
	switch p.Stage {
	case RestoringVolumes:
		state = "its exports wait for the volumes and settings"
	case ExportsRestored:
		state = "its last step is missing, which gives the files of older backups their classes"
	}
	return fmt.Sprintf("the restore of the cluster from %q is unfinished: %s", p.Location, state)
}

// Status describes an unfinished restore.
func (p *ClusterRestore) Status() Status {
	return Status{Volume: WholeCluster, Type: TypeRestore, Location: p.Location, State: Running, Waiting: true}
}

// PlanClusterRestore returns the progress and the backup of the cluster's restore from r, which may have
// begun earlier. number is that of a backup, or 0. It changes nothing.
//
// If the restore has opened the exports and its backup has been pruned since, b is the oldest that is left.
// Once all restored volumes are deleted, the restore begins again.
func (r *Repository) PlanClusterRestore(ctx context.Context, v registry.View, number uint64) (p ClusterRestore, b ClusterBackup, err error) {
	for _, j := range ClusterJobs(v) {
		if j.Spec.Repository.ID == r.header.ID {
			return p, b, cluster.EEXIST.Errorf("this cluster writes the backups at %q: restore them on a new cluster", r.location.Name)
		}
	}
	p = RestoreOf(v)
	switch {
	case p.Repository != r.header.ID && p.Unfinished():
		return p, b, cluster.EEXIST.Errorf("the cluster is being restored from %q: finish that, or end it with `hawser backup cancel`", p.Location)
	case p.Repository != r.header.ID, p.Stage > RestoringVolumes && len(liveVolumes(v)) == 0:
		p = ClusterRestore{Repository: r.header.ID, Backup: number, Pinned: number != 0}
	case number != 0 && number != p.Backup:
		return p, b, cluster.EEXIST.Errorf("the cluster is restored from backup %d: omit --backup, or %s", p.Backup, p.WayToStartAgain())
	}
	b, err = r.ClusterBackup(ctx, p.Backup)
	switch pruned := errors.Is(err, cluster.ENOENT); {
	case pruned && p.Stage > RestoringVolumes:
		b, err = r.clusterBackupAfter(ctx, p.Backup)
	case pruned && !p.Pinned:
		b, err = r.ClusterBackup(ctx, 0)
		p.Backup = b.Number
	default:
		p.Backup = b.Number
	}
	p.Location, p.Key = r.location.Name, r.KeyName()
	return p, b, err
}

// clusterBackupAfter reads the oldest backup of the whole cluster that is newer than a number.
func (r *Repository) clusterBackupAfter(ctx context.Context, number uint64) (ClusterBackup, error) {
	ids, err := r.list(ctx, number+1)
	if err != nil {
		return ClusterBackup{}, err
	}
	if len(ids) == 0 {
		return ClusterBackup{}, cluster.ENOENT.Errorf("%q has neither backup %d nor a newer one", r.location.Name, number)
	}
	return r.ClusterBackup(ctx, ids[0].Number)
}

// BeginClusterRestore records the result of PlanClusterRestore, provided that the record is still old.
func BeginClusterRestore(ctx context.Context, c Cluster, old, next ClusterRestore) error {
	_, err := updateClusterRecord(ctx, c, restoreRecord, func(p *ClusterRestore) error {
		if stored := string(marshal(*p)); stored != string(marshal(old)) && stored != string(marshal(next)) {
			return errRestoreChanged
		}
		*p = next
		return nil
	})
	return err
}

var errRestoreChanged = cluster.EAGAIN.Errorf("another command has cancelled or continued the restore: see `hawser health`")

// AdvanceClusterRestore records the progress of a restore that has begun.
func AdvanceClusterRestore(ctx context.Context, c Cluster, next ClusterRestore) error {
	_, err := updateClusterRecord(ctx, c, restoreRecord, func(p *ClusterRestore) error {
		if p.Repository == 0 || p.Repository != next.Repository || p.Backup != next.Backup || p.Stage > next.Stage {
			return errRestoreChanged
		}
		*p = next
		return nil
	})
	return err
}

// CancelClusterRestore gives up what a restore from a location has yet to do. The volumes' jobs continue.
func CancelClusterRestore(ctx context.Context, c Cluster, location string) error {
	_, err := updateClusterRecord(ctx, c, restoreRecord, func(p *ClusterRestore) error {
		switch {
		case p.Location != location:
		case p.Stage == RestoringVolumes:
			*p = ClusterRestore{}
		default:
			p.Stage, p.Skipped, p.Unfit = ClassesRestored, nil, 0
		}
		return nil
	})
	return err
}
