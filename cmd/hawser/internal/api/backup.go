package api

import (
	"cmp"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/period"
)

// A BackupJob is the status of a backup, restore, verify or prune job.
type BackupJob = backup.Status

// A BackupList holds the newest of Total backups, oldest first.
type BackupList struct {
	Backups []backup.Backup `json:"backups"`
	Total   int             `json:"total"`
	Key     string          `json:"encryption,omitempty"` // the name of the key, if the backups are encrypted
	// Need is set by `hawser backup list` for the backups of a whole cluster. It covers the newest one of each volume.
	Need *backup.Need `json:"need,omitempty"`
}

// A CreateBackupRequest takes a backup, and changes the stored options that are not nil.
type CreateBackupRequest struct {
	// Volume can also be the path of a directory, which is then archived. Directory takes its place for a path that is not UTF-8.
	Volume    string    `json:"volume"`
	Directory *FilePath `json:"directory,omitempty"`
	Location  string    `json:"location"`
	Full      bool      `json:"full,omitempty"`
	// IfDue takes a backup only if there is none yet, or the schedule is due.
	IfDue       bool           `json:"if_due,omitempty"`
	Rate        *uint64        `json:"rate,omitempty"`
	Every       *time.Duration `json:"every_ns,omitempty"`
	Keep        *uint32        `json:"keep,omitempty"`
	KeepWithin  *time.Duration `json:"keep_within_ns,omitempty"`
	KeepPeriods period.Change  `json:"keep_periods,omitzero"`
	Junctions   *bool          `json:"junctions,omitempty"` // include the volumes in the junctions; at first true
	// Key, unless it is empty, names the key that encrypts a new destination, or that replaces the key of an encrypted one.
	// backup.NoKey asks for a plain destination.
	Key string `json:"encryption,omitempty"`
	// Confirmed lets a reduced retention delete backups without a grace period. See SkipsGrace.
	Confirmed bool `json:"confirmed,omitempty"`
}

// SkipsGrace reports whether the request confirms a retention. A request that gives none leaves the
// grace period of an earlier change alone.
func (r CreateBackupRequest) SkipsGrace() bool { return r.Confirmed && r.GivesRetention() }

// GivesRetention reports whether the request sets a part of the retention.
func (r CreateBackupRequest) GivesRetention() bool {
	return r.Keep != nil || r.KeepWithin != nil || r.KeepPeriods != (period.Change{})
}

// Retention returns the retention that the request makes of old.
func (r CreateBackupRequest) Retention(old backup.Retention) backup.Retention {
	return backup.Retention{Keep: *cmp.Or(r.Keep, &old.Keep), Within: *cmp.Or(r.KeepWithin, &old.Within), Periods: r.KeepPeriods.Apply(old.Periods)}
}

// A BackupRequest starts a restore, verify or prune job.
type BackupRequest struct {
	Location string `json:"location"`
	Volume   string `json:"volume,omitempty"` // to restore to
	// Source and Target, instead of Volume, restore one file or tree of the backup to a new path.
	Source *FilePath `json:"source,omitempty"`
	Target *FilePath `json:"target,omitempty"`
	// Settings makes the restore of a volume bring back its classes, quotas, seals and rules.
	// Without it, a volume gets only its classes.
	Settings *backup.SettingsRequest `json:"settings,omitempty"`
	backup.Options
}

// A PromoteRequest makes a volume that follows backups writable.
type PromoteRequest struct {
	Volume string `json:"volume"`
	Now    bool   `json:"now,omitempty"` // do not look for a newer backup
	// Confirmed skips the grace period of the deletions that lifecycle rules then make.
	Confirmed bool `json:"confirmed,omitempty"`
	// Settings is as in a BackupRequest, and needs a Scope.
	Settings *backup.SettingsRequest `json:"settings,omitempty"`
}

// A CancelBackupRequest stops the backup, verify and prune jobs of a location.
type CancelBackupRequest struct {
	Location string `json:"location"`
	Type     string `json:"type,omitempty"`   // only jobs of this type
	Forget   bool   `json:"forget,omitempty"` // also delete the backup job's snapshots and unfinished backup
	// Junctions also stops the jobs of the inner volumes that are backed up there.
	Junctions bool `json:"junctions,omitempty"`
}

// An ExclusionRequest keeps a volume out of the backups of a cluster or of an outer volume, or lets it in again.
type ExclusionRequest struct {
	Volume   string `json:"volume"`
	Location string `json:"location"` // of those backups, which need not exist yet
	Exclude  bool   `json:"exclude"`
}

// A MaintenanceRequest starts a verify or prune job, whose record is kept in Volume.
type MaintenanceRequest struct {
	Type string `json:"type"`
	BackupRequest
}
