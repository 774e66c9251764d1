package tree

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// maxNamedNewer bounds the newer backups that a message names.
const maxNamedNewer = 10

// checkRepetition names the backups that are newer than what the cluster has, because a repetition does
// not restore them. It refuses a repetition that may be meant as a new restore, as after a rehearsal,
// unless that gives the number of the restored backup. One that only resumes goes on.
func (r *ClusterRestore) checkRepetition(ctx context.Context) error {
	newer := r.newerBackups(ctx)
	if len(newer) == 0 {
		return nil
	}
	if len(newer) > maxNamedNewer {
		newer = append(newer[:maxNamedNewer], fmt.Sprintf("and %d more", len(newer)-maxNamedNewer))
	}
	p := &r.saved.Progress
	text := fmt.Sprintf("this cluster has the files of backup %d, and does not get those of newer backups: %s",
		p.Backup, strings.Join(newer, "; "))
	isNewRequest := !p.Unfinished() || r.isPruned() || r.TakeOver && !p.TakenOver && !p.Pinned
	if r.Request.Backup != 0 || !isNewRequest {
		r.Notice(text)
		return nil
	}
	return fmt.Errorf("%s\nto restore the newest backups, %s\nto go on with the older files, add --backup %d",
		text, p.WayToStartAgain(), p.Backup)
}

// newerBackups describes the newest backup of the configuration and of each restored volume, unless the
// cluster has it. A volume's job can succeed while that of the configuration fails. What cannot be read may be newer.
func (r *ClusterRestore) newerBackups(ctx context.Context) (newer []string) {
	compare := func(what, location string, restored uint64) {
		list, err := request(ctx, func(ctx context.Context, location string) (api.BackupList, error) {
			return r.Client.ListBackups(ctx, location, 1)
		}, location)
		if err != nil && !errors.Is(err, cluster.ENOENT) {
			newer = append(newer, fmt.Sprintf("perhaps some of %s (%v)", what, err))
		}
		for _, b := range list.Backups {
			switch {
			case err != nil, b.Number <= restored:
			case b.Error != "":
				newer = append(newer, fmt.Sprintf("backup %d of %s, which is damaged", b.Number, what))
			default:
				newer = append(newer, fmt.Sprintf("backup %d of %s, taken %s", b.Number, what, b.Time.Format(time.RFC3339)))
			}
		}
	}
	compare("the configuration", r.saved.Progress.Location, r.saved.Progress.Backup)
	jobs, err := request(ctx, r.Client.BackupJobs, "")
	if err != nil {
		return append(newer, fmt.Sprintf("perhaps some of the volumes (%v)", err))
	}
	for _, j := range jobs {
		isSaved := slices.Contains(r.saved.Volumes, backup.SavedVolume{Name: j.Volume, Location: j.Location})
		if isSaved && j.Type == backup.TypeRestore && j.Target == "" && j.Last != nil {
			compare("volume "+j.Volume, j.Location, j.Last.Number)
		}
	}
	return newer
}

// isPruned reports whether the destination no longer has the restored backup, so that r.saved has a later one.
func (r *ClusterRestore) isPruned() bool { return r.saved.Backup.Number != r.saved.Progress.Backup }

// continuePruned does what is possible without the restored backup: it takes over with the withheld
// settings of a later one. The other settings of that backup are not meant for the older files, and the
// numbers of the skipped entries do not refer to it.
func (r *ClusterRestore) continuePruned(ctx context.Context) error {
	if err := r.completeVolumes(ctx); err != nil {
		return err
	}
	p := r.saved.Progress
	if r.TakeOver && !p.TakenOver {
		if err := r.takeOverFromLater(ctx); err != nil {
			return err
		}
		p.TakenOver = true
	}
	p.Unfit, p.Lost = r.countUnfit(), keepLost(p.Lost, r.settings.Lost())
	if err := r.advance(ctx, p); err != nil {
		return err
	}
	r.saved.Progress = p
	missing := r.conclude(ctx)
	if p.Stage < backup.ClassesRestored || len(p.Skipped) > 0 {
		return errors.Join(fmt.Errorf("%s, and backup %d is pruned: make those settings yourself, and run `hawser backup cancel DEST`",
			p.Problem(), p.Backup), missing)
	}
	return missing
}

// takeOverFromLater applies the withheld settings of r.saved to the volumes that the cluster has.
func (r *ClusterRestore) takeOverFromLater(ctx context.Context) error {
	r.Notice(fmt.Sprintf("backup %d is pruned, so the withheld settings are those of backup %d",
		r.saved.Progress.Backup, r.saved.Backup.Number))
	for _, v := range r.saved.Volumes {
		root, err := request(ctx, r.Client.Directory, "/"+v.Name)
		if err != nil {
			return err
		}
		if root == nil {
			r.settings.Omit(v.Name)
		}
	}
	if err := r.settings.ApplyRest(ctx, nil, true); err != nil {
		return err
	}
	if _, reasons := r.settings.Skipped(); len(reasons) > 0 {
		return fmt.Errorf("these settings have failed, and the others are applied:\n%s\nremove the causes and repeat the command",
			strings.Join(reasons, "\n"))
	}
	return nil
}
