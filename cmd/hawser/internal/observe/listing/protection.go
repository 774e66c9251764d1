package listing

import (
	"cmp"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/period"
)

// Backups is the list of `hawser backup status`.
func Backups(jobs []api.BackupJob) Table {
	t := newTable("", "JOB", "VOLUME", "DEST", "STATE", "BACKUP", "LAG", "PROGRESS", "SETTINGS")
	for _, j := range jobs {
		volume, last, lag, progress := j.Volume, Unknown, Unknown, backupProgress(j)
		if j.Last != nil {
			last = fmt.Sprint(j.Last.Number)
		}
		if j.Lag > 0 {
			lag = j.Lag.Round(time.Second).String()
		}
		if j.Type == backup.TypeVerify || j.Type == backup.TypePrune {
			volume = Unknown
		} else if j.Directory != nil {
			volume = backupSource(j).String()
		}
		if j.AwaitsJunctions() {
			progress += "; without its lifecycle rules, and the seals above its junctions"
		}
		t.add(j.Type, volume, j.Location, string(j.State), last, lag, progress, backupSettings(j.Options))
		t.Notes = append(t.Notes, backupNotes(j)...)
	}
	return t
}

func backupNotes(j api.BackupJob) (notes []string) {
	if j.Error != "" || j.Gaps() != nil || j.State == backup.Excluded {
		notes = append(notes, BackupJob(j))
	}
	notes = append(notes, LeftOut(j)...)
	if j.Missed != "" {
		notes = append(notes, fmt.Sprintf("%s job for %s: %s", j.Type, j.Location, bytename.QuoteUnprintable(j.Missed)))
	}
	if len(j.Omits) > 0 {
		notes = append(notes, fmt.Sprintf("the scheduled backups of /%s to %s omit %s", j.Volume, j.Location, inner.Names(j.Omits)))
	}
	if !j.GraceUntil.IsZero() {
		notes = append(notes, j.Location+": "+Grace(j.GraceUntil))
	}
	return notes
}

// LeftOut lists the settings that a restore or a promotion has not brought back.
func LeftOut(j api.BackupJob) (lines []string) {
	for _, setting := range j.LeftOut {
		lines = append(lines, fmt.Sprintf("left out of /%s: %s", j.Volume, bytename.QuoteUnprintable(setting)))
	}
	return lines
}

// BackupKind says whether a backup is full, and whether it lacks data.
func BackupKind(b *backup.Backup) string {
	kind := "incremental"
	if b.Full {
		kind = "full"
	}
	if b.Gaps != nil {
		kind += ", incomplete"
	}
	return kind
}

func backupProgress(j api.BackupJob) string {
	switch {
	case j.State == backup.Excluded:
		return "-"
	case j.Volume == backup.WholeCluster:
		return "the configuration"
	case j.Type == backup.TypePrune:
		return fmt.Sprintf("backups deleted: %d, %s freed", j.Backups, humanize.IBytes(j.Bytes))
	case j.Type == backup.TypeVerify && j.Incomplete > 0:
		return fmt.Sprintf("backups intact: %d, of which incomplete: %d, %s read", j.Backups, j.Incomplete, humanize.IBytes(j.Bytes))
	case j.Type == backup.TypeVerify:
		return fmt.Sprintf("backups intact: %d, %s read", j.Backups, humanize.IBytes(j.Bytes))
	case j.TotalFiles > 0:
		return fmt.Sprintf("%s of %s, files: %d of %d", humanize.IBytes(j.Bytes), humanize.IBytes(max(j.Bytes, j.TotalBytes)), j.Files, max(j.Files, j.TotalFiles))
	}
	return fmt.Sprintf("%s, files: %d", humanize.IBytes(j.Bytes), j.Files)
}

// backupSource shows the path of the volume or directory that a job backs up.
func backupSource(j api.BackupJob) bytename.Path {
	return bytename.Path("/" + j.Volume + string(j.Directory))
}

// BackupJob describes a job in a sentence.
func BackupJob(j api.BackupJob) string {
	switch b := j.Last; {
	case j.State == backup.Excluded:
		return fmt.Sprintf("the backups at %s leave out volume %s; `hawser backup create` with --include %[2]s takes it back in", j.Location, j.Volume)
	case j.Error != "":
		return fmt.Sprintf("%s job for %s: %s: %s", j.Type, j.Location, j.State, bytename.QuoteUnprintable(j.Error))
	case j.Waiting || b == nil:
		return fmt.Sprintf("%s job for %s: %s (%s)", j.Type, j.Location, j.State, backupProgress(j))
	case j.Volume == backup.WholeCluster:
		return strings.TrimSuffix(fmt.Sprintf("backup %d of the cluster's configuration is complete at %s; %s", b.Number, j.Location, backupSettings(j.Options)), "; ")
	case j.Type == backup.TypeBackup && b.Gaps != nil:
		return fmt.Sprintf("backup %d of %s at %s is incomplete: %s", b.Number, backupSource(j), j.Location, bytename.QuoteUnprintable(b.Gaps.String()))
	case b.Gaps != nil:
		return fmt.Sprintf("%s has backup %d, but is incomplete: %s; those ranges read as zeros", bytename.QuoteUnprintable(cmp.Or(j.Target, "/"+j.Volume)), b.Number, bytename.QuoteUnprintable(b.Gaps.String()))
	case j.Type == backup.TypeExtract:
		return fmt.Sprintf("restored %s from backup %d, taken %s (%s)", bytename.QuoteUnprintable(j.Target), b.Number, b.Time.Format(time.RFC3339), backupProgress(j))
	case j.Type == backup.TypeBackup:
		return strings.TrimSuffix(fmt.Sprintf("backup %d of %s is complete at %s (%s, %s sent); %s",
			b.Number, backupSource(j), j.Location, BackupKind(b), humanize.IBytes(b.Sent), backupSettings(j.Options)), "; ")
	case j.Options.Follow:
		return fmt.Sprintf("/%s is read-only and follows %s; it has backup %d, taken %s", j.Volume, j.Location, b.Number, b.Time.Format(time.RFC3339))
	default:
		return fmt.Sprintf("/%s is writable; it has backup %d, taken %s", j.Volume, b.Number, b.Time.Format(time.RFC3339))
	}
}

func backupSettings(o backup.Options) string {
	var parts []string
	add := func(set bool, text string) {
		if set {
			parts = append(parts, text)
		}
	}
	add(o.Every > 0, fmt.Sprint("every ", parse.FormatDuration(o.Every)))
	add(o.Keep > 0, fmt.Sprint("keep ", o.Keep))
	add(o.Within > 0, fmt.Sprint("keep within ", parse.FormatDuration(o.Within)))
	for _, p := range period.All {
		add(o.Periods.Of(p) > 0, fmt.Sprintf("keep %d %v", o.Periods.Of(p), p))
	}
	add(o.MaxLag > 0, fmt.Sprint("max lag ", o.MaxLag))
	add(o.Rate > 0, humanize.IBytes(o.Rate)+"/s")
	add(o.OmitJunctions, "without junctions")
	add(o.Key != "", "encrypted with key "+o.Key)
	return strings.Join(parts, ", ")
}

// Grace tells until when the deletions of an unconfirmed change are postponed.
func Grace(until time.Time) string {
	return fmt.Sprintf("grace period: deletions caused by the last change wait until %s; undo the change to cancel them, or repeat it with --yes to allow them now",
		moment(until))
}

// Schedule says how many scheduled snapshots of each period a volume keeps.
func Schedule(s api.SnapshotSchedule) string {
	keep := func(n uint16) string {
		if n == 0 {
			return "off"
		}
		return fmt.Sprint("keeps ", n)
	}
	return fmt.Sprintf("hourly %s, daily %s, weekly %s, monthly %s", keep(s.Hourly), keep(s.Daily), keep(s.Weekly), keep(s.Monthly))
}

// SnapshotNotes says what a volume's schedule omits or postpones, and which restores are incomplete.
func SnapshotNotes(v api.VolumeSnapshots) (notes []string) {
	scheduled := v.Schedule != api.SnapshotSchedule{}
	if scheduled && len(v.Omits) > 0 {
		notes = append(notes, "the scheduled snapshots omit "+inner.Names(v.Omits))
	}
	if scheduled && !v.GraceUntil.IsZero() {
		notes = append(notes, Grace(v.GraceUntil))
	}
	for _, r := range v.Restores {
		if r.Partial != "" {
			notes = append(notes, Restore(r))
		}
	}
	return notes
}

// Restore describes a restore from a snapshot.
func Restore(r api.Restore) string {
	text := fmt.Sprintf("restore %d to %s: %s (%s, files: %d, directories: %d)",
		r.ID, bytename.Path(r.Path), r.State, humanize.IBytes(r.Bytes), r.Files, r.Dirs)
	if r.Reason != "" {
		text += ": " + r.Reason
	}
	if r.Partial != "" && r.State != api.RestoreRunning {
		text += "; the partial copy is " + bytename.Path(path.Join(path.Dir(r.Path), r.Partial)).String()
	}
	return text
}

// Remotes is the list of `hawser remote list`.
func Remotes(list []api.Remote) Table {
	t := newTable("", "NAME", "LOCATION", "ENDPOINT", "JOB RATE", "KEY", "PROBLEM")
	for _, r := range list {
		rate := "unlimited"
		if r.Rate > 0 {
			rate = humanize.IBytes(r.Rate) + "/s"
		}
		t.add(r.Name, bytename.QuoteUnprintable(r.URL), r.Endpoint, rate, cmp.Or(r.Key, Unknown), r.Problem)
	}
	return t
}
