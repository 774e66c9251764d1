package tree

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/internal/bytename"
)

// These bounds keep backup.ClusterRestore.Lost within its record.
const (
	maxKeptLost  = 64
	maxLostBytes = 500
)

// restoredJobs returns the jobs of the volumes that have their files.
func (r *ClusterRestore) restoredJobs(ctx context.Context) ([]api.BackupJob, error) {
	jobs, err := request(ctx, r.Client.BackupJobs, "")
	return slices.DeleteFunc(jobs, func(j api.BackupJob) bool {
		ofCluster := strings.HasPrefix(j.Location, backup.InnerLocations(r.saved.Progress.Location))
		isSaved := slices.Contains(r.saved.Volumes, backup.SavedVolume{Name: j.Volume, Location: j.Location})
		// The administrator may have restored a volume a second time, under another name.
		return j.Type != backup.TypeRestore || j.Last == nil || !isSaved && (!ofCluster || j.Settings == nil)
	}), err
}

// readRestored finds the restored volumes, and tells the Restorer which backups they have got.
func (r *ClusterRestore) readRestored(ctx context.Context) (err error) {
	r.restored, err = r.restoredJobs(ctx)
	for _, j := range r.restored {
		r.settings.NoteRestored(j)
	}
	return err
}

// retriesFailures reports whether this run tries the volumes' failed settings, which it does not after a cancellation.
func (r *ClusterRestore) retriesFailures() bool {
	p := &r.saved.Progress
	return p.Stage == backup.RestoringVolumes || p.Unfit > 0 || r.TakeOver && !p.TakenOver
}

// canComplete reports whether repeating a volume's restore may bring back settings that it has left out.
func (r *ClusterRestore) canComplete(j api.BackupJob) bool {
	s := j.Settings
	return s != nil && (j.Waiting || s.Withheld > 0 && r.takesOver() || len(s.Failed) > 0 && r.retriesFailures())
}

// completeVolumes repeats the restores that canComplete selects, after the exports have opened.
func (r *ClusterRestore) completeVolumes(ctx context.Context) error {
	if err := r.readRestored(ctx); err != nil {
		return err
	}
	var failed inner.Failures
	for _, j := range r.restored {
		if !r.canComplete(j) {
			continue
		}
		req, err := r.requestFor(ctx, backup.SavedVolume{Name: j.Volume, Location: j.Location})
		if err == nil {
			err = r.start(ctx, req)
		}
		failed.Add(j.Volume, err)
	}
	for i := 0; i < len(r.jobs) && r.Await != nil; i++ {
		j := &r.jobs[i]
		if err := r.Await(j); j.State != backup.Incomplete { // conclude names the gaps
			failed.Add(j.Volume, err)
		}
	}
	if len(r.jobs) > 0 {
		r.Notice("if files have only now got their saved ec or disk, run `hawser class set --convert` to move their data")
	}
	return errors.Join(failed.Err(), r.readRestored(ctx))
}

// countUnfit returns backup.ClusterRestore.Unfit.
func (r *ClusterRestore) countUnfit() (n int) {
	for _, j := range r.restored {
		switch {
		case j.Settings == nil:
		case j.Waiting:
			n += max(1, len(j.Settings.Failed))
		case r.retriesFailures():
			n += len(j.Settings.Failed)
		}
	}
	return n
}

// keepLost adds lines to those that the cluster keeps for a repetition.
func keepLost(kept, lines []string) []string {
	kept = slices.Clone(kept)
	for _, line := range lines {
		line = shorten(line)
		switch {
		case slices.Contains(kept, line):
		case len(kept) < maxKeptLost:
			kept = append(kept, line)
		case len(kept) == maxKeptLost:
			kept = append(kept, moreWereLost)
		}
	}
	return kept
}

const moreWereLost = "more, which an earlier run of the command has listed"

func shorten(line string) string {
	if len(line) <= maxLostBytes {
		return line
	}
	return strings.ToValidUTF8(line[:maxLostBytes], "") + "..."
}

// Missing lists what the restore could not bring back, once Run has reached its end.
func (r *ClusterRestore) Missing() []string { return r.missing }

// conclude names what waits for the administrator, and returns an error unless Missing is empty.
func (r *ClusterRestore) conclude(ctx context.Context) error {
	if err := r.noteNextSteps(ctx); err != nil {
		return err
	}
	r.missing = r.listMissing()
	if len(r.missing) == 0 {
		return nil
	}
	text := "the exports are open, but the restore could not bring back everything:\n  - " + strings.Join(r.missing, "\n  - ")
	if r.saved.Progress.Unfinished() {
		text += "\nfor the settings that have failed, remove the causes and repeat the command, " +
			"or give them up with `hawser backup cancel DEST`"
	}
	return errors.New(text)
}

func (r *ClusterRestore) noteNextSteps(ctx context.Context) error {
	for _, v := range r.saved.Volumes {
		if v.Excluded && v.Follows == "" && !r.isPruned() {
			r.Notice(describeEmptyVolume(ctx, &r.Client.Endpoints, v.Name, v.Location))
		}
	}
	withheld := r.settings.Withheld()
	for _, j := range r.restored {
		if j.Settings != nil && !r.takesOver() {
			withheld += j.Settings.Withheld
		}
	}
	if withheld > 0 {
		r.Notice(fmt.Sprintf("addresses, DNS names, and classes and lifecycle rules that write to remotes are withheld (%d): "+
			"when the old cluster is gone permanently, repeat the command with --take-over", withheld))
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	pause, err := r.Client.ClusterPause(ctx)
	switch {
	case pause.Paused && r.saved.WasPaused:
		r.Notice("automatic deletions are paused, as they were in the old cluster: find out why before you run `hawser deletions resume`")
	case pause.Paused:
		r.Notice("automatic deletions are paused: check the lifecycle rules with `hawser lifecycle show`, then run `hawser deletions resume`")
	}
	return err
}

func (r *ClusterRestore) listMissing() (list []string) {
	seen := map[string]bool{}
	add := func(lines ...string) {
		for _, line := range lines {
			if !seen[line] {
				list = append(list, bytename.Printable(line))
			}
			seen[line], seen[shorten(line)] = true, true
		}
	}
	if !r.isPruned() { // otherwise r.saved describes a later cluster
		for _, v := range r.saved.Volumes {
			if v.Follows != "" {
				add(fmt.Sprintf("volume %s is omitted, because it was a standby of %q: create it with `hawser backup restore --follow`",
					v.Name, v.Follows))
			}
		}
		add(r.saved.Notices...)
	}
	for _, name := range r.saved.Progress.Omitted {
		add(fmt.Sprintf("volume %s is omitted, because it has no finished backup", name))
	}
	for _, j := range r.restored {
		if j.Gaps() != nil {
			add(fmt.Sprintf("volume %s: %v; those ranges read as zeros", j.Volume, j.Gaps()))
		}
		if j.Settings == nil {
			continue
		}
		for _, line := range slices.Concat(j.Settings.Lost, j.Settings.Failed) {
			add(fmt.Sprintf("volume %s: %s", j.Volume, line))
		}
	}
	_, failed := r.settings.Skipped()
	add(failed...)
	add(r.settings.Lost()...)
	seen[moreWereLost] = len(r.settings.Lost()) > maxKeptLost // this run lists them all
	add(r.saved.Progress.Lost...)
	return list
}
