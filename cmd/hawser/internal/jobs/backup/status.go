package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A State is the stage of a job.
type State string

// The stages of a job.
const (
	Running    State = "running"
	Retrying   State = "retrying"
	Scheduled  State = "scheduled"
	Following  State = "following"
	Done       State = "done"
	Incomplete State = "incomplete" // done, but without some file data
	Cancelled  State = "cancelled"
	Failed     State = "failed"
	Excluded   State = "left out" // the only state of TypeExclusion
)

// Status describes a job. Volume and ID identify it.
type Status struct {
	Volume   string           `json:"volume"` // for verify and prune, it only holds the record
	ID       uint64           `json:"id"`
	Type     string           `json:"type"`
	Location string           `json:"location"`
	Remote   cluster.RemoteID `json:"-"`
	// Directory is set for an archive. It is a path within the volume.
	Directory []byte `json:"directory_base64,omitempty"`
	// Root is set for an exclusion.
	Root Root `json:"root,omitzero"`
	// Target is the path that an extraction restores to, and Staging that of its unfinished copy.
	Target   string  `json:"target,omitempty"`
	Staging  string  `json:"staging,omitempty"`
	Options  Options `json:"options"`
	State    State   `json:"state"`
	Error    string  `json:"error,omitempty"`
	Failures uint32  `json:"failures,omitempty"` // attempts since the last progress
	// Waiting means that the requested work is unfinished, not counting a schedule or following.
	Waiting bool `json:"waiting"`

	// The progress of the current or last run. Prune counts deleted objects as files.
	Files      uint64 `json:"files"`
	TotalFiles uint64 `json:"total_files,omitempty"`
	Bytes      uint64 `json:"bytes"`
	TotalBytes uint64 `json:"total_bytes,omitempty"`
	Backups    uint64 `json:"backups,omitempty"` // verified or pruned
	// Incomplete counts the verified backups that have always lacked some file data.
	Incomplete uint64 `json:"incomplete,omitempty"`

	Last *Backup `json:"last,omitempty"` // created or restored
	// Taken is the time of a backup job's last snapshot, whose backup may be unfinished.
	Taken time.Time `json:"taken,omitzero"`
	// Starting means that a backup job is about to take a snapshot for a request.
	Starting bool `json:"starting,omitempty"`
	// Lag is the age of Last's snapshot, for a backup job or a follower.
	Lag    time.Duration `json:"lag_ns,omitempty"`
	MaxLag time.Duration `json:"max_lag_ns,omitempty"`
	// GraceUntil is set while an earlier retention is still in force.
	GraceUntil time.Time `json:"grace_until,omitzero"`
	// Missed describes the inner volumes that a job with junctions has not reached, unless Error does.
	Missed string `json:"missed,omitempty"`
	// Omits names the volumes in junctions that a scheduled backup does not include. Only lists of jobs have it.
	Omits []string `json:"omits,omitempty"`
	// LacksSettings means that the last or the running backup of a backup job has no settings.
	LacksSettings bool `json:"lacks_settings,omitempty"`
	// PlainOnRequest means that the backups are plain because a request has given NoKey.
	PlainOnRequest bool `json:"plain_on_request,omitempty"`
	// Settings is nil unless the restore of a whole cluster brings back the settings of Last.
	Settings *SettingsReport `json:"settings,omitempty"`
	// LeftOut describes the settings that the finished restore of one volume, or a promotion, has not brought back.
	LeftOut []string `json:"left_out,omitempty"`
}

// Ended reports whether the job will not run again by itself.
func (s *Status) Ended() bool {
	return s.State == Done || s.State == Incomplete || s.State == Cancelled || s.State == Failed || s.State == Excluded
}

// Gaps returns what the last backup or restore lacks, or nil.
func (s *Status) Gaps() *Gaps {
	if s.Last == nil {
		return nil
	}
	return s.Last.Gaps
}

// AwaitsJunctions reports whether a restored volume lacks seals or lifecycle rules, because its junctions are not restored.
func (s *Status) AwaitsJunctions() bool { return s.Settings != nil && s.Settings.AwaitsJunctions }

// GapProblem describes the incomplete backup that a backup job has made last, or that a follower has. Otherwise it returns "".
func (s *Status) GapProblem() string {
	if s.Gaps() == nil || s.Type != TypeBackup && !s.Options.Follow {
		return ""
	}
	return fmt.Sprintf("volume %s: backup %d at %q is incomplete: %v", s.Volume, s.Last.Number, s.Location, s.Gaps())
}

// Statuses describes the jobs of a volume.
func Statuses(v Volume) (list []Status) {
	for _, j := range v.View().Jobs("") {
		if slices.Contains(Types, j.Type) || j.Type == TypeExclusion {
			list = append(list, describe(v, &j))
		}
	}
	return list
}

// IsCancelled reports whether a record is that of a job of this package that was stopped before it finished.
func IsCancelled(v Volume, j volume.Job) bool {
	return slices.Contains(Types, j.Type) && describe(v, &j).State == Cancelled
}

func describe(v Volume, j *volume.Job) Status {
	if j.Type == TypeExclusion {
		return Status{Volume: v.Name(), ID: j.ID, Type: j.Type, Location: j.Name, State: Excluded, Root: rootOf(v.View())}
	}
	spec, c, _ := decodeJob(j) // the job reports an error itself
	p := j.Progress
	s := Status{
		Volume: v.Name(), ID: j.ID, Type: j.Type, Location: spec.Location.Name, Remote: spec.Location.Remote, Options: spec.Options,
		State: Running, Error: j.Error, Failures: j.Failures, Waiting: j.State != volume.JobDone,
		Files: p.Files, TotalFiles: p.TotalFiles, Bytes: p.Bytes, TotalBytes: p.TotalBytes, Backups: c.Backups, Incomplete: c.Incomplete,
	}
	if j.State == volume.JobActive && !strings.Contains(j.Error, c.Missed) {
		s.Missed = c.Missed
	}
	if spec.retentionAt(timeOf(v.ConfirmedTime())) != spec.Retention {
		s.GraceUntil = spec.Grace.Until
	}
	if j.Type == TypeBackup {
		s.Directory = spec.Repository.directory()
		begun := cmp.Or(c.Pending, c.Last)
		if begun != nil {
			s.Taken = begun.Time
		}
		s.Starting = j.State == volume.JobActive && j.Error == "" && (begun == nil || begun.Request < spec.Request)
	}
	s.PlainOnRequest = spec.PlainOnRequest && !spec.Repository.Encrypted
	s.LacksSettings = c.Last != nil && c.Last.Contents == nil || c.Pending != nil && c.Pending.Contents == nil
	switch {
	case j.Type == TypeBackup && c.Last == nil:
		s.Waiting = true
	case j.Type == TypeBackup:
		s.Last = &Backup{Number: c.Last.Number, Summary: c.Last.Summary}
		s.Waiting = c.Last.Request < spec.Request || spec.Junctions && c.Included < spec.Request || s.Waiting && spec.Every == 0
		if s.setLag(spec.Every); c.Pending == nil && !s.Waiting && s.Lag < spec.Every {
			s.State = Scheduled
		}
		if s.Directory != nil { // an archive is not meant to be recent
			s.Lag = 0
		}
	case j.Type == TypeExtract && c.Reached != nil:
		s.Target, s.Last = spec.Extraction.Target, &Backup{Number: c.Reached.Number, Summary: c.Reached.Summary}
		s.LeftOut = c.Settings.Lost
	case j.Type == TypeExtract:
		if s.Target, s.Waiting = spec.Extraction.Target, true; c.Staging.Name != "" {
			s.Staging = c.Staging.path(&spec)
		}
	case j.Type == TypeRestore && c.Reached != nil:
		if !spec.Settings.withCluster() && j.State == volume.JobDone {
			s.LeftOut = leftOut(&spec, &c, v.Name())
		}
		if spec.Settings.withCluster() && c.Reached.Contents != nil {
			s.Settings = &c.Settings.SettingsReport
		}
		if s.Last = (&Backup{Number: c.Reached.Number, Summary: c.Reached.Summary}); !spec.Follow {
			break
		}
		s.Waiting = false
		if s.setLag(c.Reached.Every); c.Target == nil {
			s.State = Following
		}
	}
	switch {
	case j.State == volume.JobFailed:
		s.State = Failed
	case j.State == volume.JobDone && (s.Waiting || c.Pending != nil):
		s.State = Cancelled
	case j.State == volume.JobDone && s.Gaps() != nil:
		s.State = Incomplete
	case j.State == volume.JobDone:
		s.State = Done
	case j.Error != "":
		s.State = Retrying
	}
	return s
}

// setLag allows three intervals by default: one each to wait, to send and to restore.
func (s *Status) setLag(every time.Duration) {
	if s.Lag, s.MaxLag = max(time.Since(s.Last.Time), 1), s.Options.MaxLag; s.MaxLag == 0 && every > 0 {
		s.MaxLag = max(3*every, 5*time.Minute)
	}
}

// LagProblem describes an excessive lag, or returns "".
func (s *Status) LagProblem() string {
	if s.MaxLag == 0 || s.Lag <= s.MaxLag {
		return ""
	}
	subject := "its last backup to"
	if s.Type == TypeRestore {
		subject = "the backup that it has from"
	}
	return fmt.Sprintf("volume %s lags by more than %v: %s %q was taken at %s; see `hawser backup status`",
		s.Volume, s.MaxLag, subject, s.Location, s.Last.Time.Format(time.RFC3339))
}
