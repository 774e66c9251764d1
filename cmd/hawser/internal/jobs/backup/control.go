package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// MinEvery is the shortest interval of a schedule.
const MinEvery = 10 * time.Second

// DirectoryRate is the default limit of a backup or prune job in a directory, in bytes per second.
// For the other jobs, see task.limitRate. A remote has its own limit.
const DirectoryRate = 200 << 20

// Check returns an error unless the options are valid.
func (o Options) Check() error {
	switch {
	case o.Every != 0 && o.Every < MinEvery:
		return cluster.EINVAL.Errorf("the interval %v is too short: use at least %v, or 0 for no schedule", o.Every, MinEvery)
	case o.Within < 0 || o.MaxLag < 0 || o.Rate > math.MaxInt64:
		return cluster.EINVAL.Errorf("a duration or rate is out of range")
	case o.Follow && o.Backup != 0:
		return cluster.EINVAL.Errorf("a follower always takes the newest backup: use either --follow or --backup")
	case o.Follow && o.Partial:
		return cluster.EINVAL.Errorf("a follower would never get the data that it leaves out: use either --follow or --partial")
	case !o.Follow && o.MaxLag != 0:
		return cluster.EINVAL.Errorf("--max-lag needs --follow")
	}
	return nil
}

// activate changes a job and makes it due.
func activate(ctx context.Context, v Volume, key volume.JobKey, change func(*volume.Job, *Spec) error) (Status, error) {
	j, err := durable.Update(ctx, v, key, func(j *volume.Job) error {
		s, _, err := decodeJob(j)
		if err == nil {
			err = change(j, &s)
		}
		if err != nil {
			return err
		}
		j.Spec, j.State, j.Due, j.Error, j.Failures = marshal(s), volume.JobActive, 0, "", 0
		return s.Check()
	})
	return describe(v, &j), err
}

// A Trigger says whether Create takes a backup at once.
type Trigger uint8

// The triggers.
const (
	OnSchedule Trigger = iota // only if there is none yet, or the schedule is due
	Now
	NowFull
)

// Create sets up the backups of v to l. change edits the stored options, which apply at once.
func (s Stores) Create(ctx context.Context, v Volume, l Location, when Trigger, change func(*Options)) (Status, error) {
	return s.configure(ctx, v, "", l, when, requestedKey(change), func(_ *Repository, spec *Spec) error {
		change(&spec.Options)
		spec.Grace = grace{}
		return nil
	})
}

// requestedKey returns the name of the key that a change of options sets, or "".
func requestedKey(change func(*Options)) string {
	var o Options
	change(&o)
	return o.Key
}

// configure creates or changes a backup job. dir is its header.Directory.
func (s Stores) configure(ctx context.Context, v Volume, dir rawText, l Location, when Trigger, keyName string, change func(*Repository, *Spec) error) (Status, error) {
	key := volume.JobKey{Type: TypeBackup, Name: l.Name}
	j, exists := v.View().Job(key)
	old, _, _ := decodeJob(&j)     // activate reports an error
	if exists && when != NowFull { // do not start again in an empty mount point
		old.Location = l
		if _, err := s.reopen(ctx, &old); errors.Is(err, errReplaced) {
			return Status{}, fmt.Errorf("%w; use --full to start again there", err)
		} else if err != nil {
			return Status{}, err
		}
	}
	r, claim, err := s.openWithKey(ctx, v, dir, l, &old, keyName)
	if err != nil {
		return Status{}, err
	}
	return activate(ctx, v, key, func(j *volume.Job, spec *Spec) error {
		if err := s.checkCluster(spec); err != nil && j.Version != 0 && when != NowFull {
			return err
		}
		if j.Version != 0 && when != NowFull && spec.Repository != r.header {
			// The store has let two first calls write a header. The job must not extend a backup under the other one.
			return fmt.Errorf("%q is %w, because two commands have created it at once; use --full to start again there", l.Name, errReplaced)
		}
		if r.header.Encrypted {
			if err := r.releaseClaim(spec, claim); err != nil {
				return err
			}
		}
		spec.Location, spec.Repository, spec.Cluster = r.location, r.header, s.Cluster
		if keyName == NoKey {
			spec.PlainOnRequest = true
		}
		hadJunctions := spec.Junctions
		if err := change(r, spec); err != nil {
			return err
		}
		spec.Key = r.KeyName()
		spec.defaultJunctions(j)
		if when != OnSchedule || spec.Junctions && !hadJunctions { // only a new backup has the junctions
			spec.Request++
		}
		if when == NowFull {
			spec.FullRequest = spec.Request
		}
		return nil
	})
}

// openWithKey is openFor for the backup job whose spec is old. It refuses to change between
// plain and encrypted backups, and returns the result of adoptKey.
func (s Stores) openWithKey(ctx context.Context, v Volume, dir rawText, l Location, old *Spec, keyName string) (*Repository, *keyClaim, error) {
	plain := keyName == NoKey
	if plain && old.Repository.Encrypted {
		return nil, nil, plainRefusal(l)
	}
	r, err := s.openFor(ctx, l, v.View(), dir, cmp.Or(keyName, old.Key))
	switch {
	case err != nil:
		return nil, nil, err
	case !r.header.Encrypted:
		return r, nil, r.checkPlaintext(keyName != "" && !plain || old.Repository.Encrypted)
	case plain:
		return nil, nil, plainRefusal(l)
	}
	claim, err := s.adoptKey(ctx, v, r, old, keyName)
	return r, claim, err
}

// Maintain starts a job of TypeVerify or TypePrune, or joins one with the same options.
// v only holds its record.
func (r *Repository) Maintain(ctx context.Context, v Volume, jobType string, o Options) (Status, error) {
	return activate(ctx, v, volume.JobKey{Type: jobType, Name: r.location.Name}, func(j *volume.Job, s *Spec) error {
		next := Spec{Options: o, Location: r.location, Repository: r.header, VolumeSince: v.Record().Since}
		if s.VolumeSince < next.VolumeSince || s.Delegated { // it was left from before an undelete, or no user has asked for it
			j.State = volume.JobDone
		}
		if s.Rate = o.Rate; j.State == volume.JobActive && j.Version != 0 && *s != next {
			return cluster.EEXIST.Errorf("a %s job with other options is running for %q: wait for it, or run `hawser backup cancel`", jobType, r.location.Name)
		}
		if *s = next; j.State != volume.JobActive {
			j.Cursor, j.Progress = nil, volume.JobProgress{}
		}
		return nil
	})
}

// Restore makes an unused volume a mirror of r, or changes the options of such a mirror. If settings
// is nil, the volume gets none of the backup's settings.
func (r *Repository) Restore(ctx context.Context, v Volume, o Options, settings *SettingsRequest) (Status, error) {
	next := Spec{Options: o, Location: r.location, Repository: r.header, Settings: settings}
	old, _ := v.View().Job(restoreKey)
	earlier, state, _ := decodeJob(&old) // activate reports an error
	otherBackup := settings.alone() && o.Backup != 0 && state.Reached != nil && state.Reached.Number != o.Backup
	completes := settings.completes(earlier.Settings) && earlier.Repository == r.header && !otherBackup
	if _, ok := v.View().Mirror(); ok || completes {
		return activate(ctx, v, restoreKey, func(_ *volume.Job, s *Spec) error {
			switch {
			case s.Repository != r.header:
				return cluster.EEXIST.Errorf("volume %s is being restored from another repository: choose a new volume", v.Name())
			case s.Follow && o.Backup != 0:
				return cluster.EEXIST.Errorf("volume %s follows these backups: restore backup %d to a new volume", v.Name(), o.Backup)
			case s.Follow && !o.Follow:
				return cluster.EEXIST.Errorf("volume %s follows these backups: add --follow, or run `hawser backup promote`", v.Name())
			case s.Settings.withCluster() && o.Follow:
				return cluster.EEXIST.Errorf("volume %s is being restored with its cluster: let a new volume follow the backups", v.Name())
			}
			next.Settings = s.Settings.updated(settings)
			*s = next
			return nil
		})
	}
	if root, _ := v.View().Inode(cluster.RootIno); settings.alone() && IsChosen(root.Class) {
		next.Settings = new(*settings)
		next.Settings.KeepClass = true
	}
	j := volume.Job{JobKey: restoreKey, Version: old.Version, Spec: marshal(next)}
	err := v.Commit(ctx, volume.BeginMirror{HashKey: r.header.HashKey, OneOrder: r.header.OneOrder, Job: volume.PutJob{Job: j}})
	if errors.Is(err, cluster.ENOTEMPTY) {
		err = cluster.EEXIST.Errorf("volume %s has been used, and a restore never overwrites: choose a new volume", v.Name())
	}
	j, _ = v.View().Job(restoreKey)
	return describe(v, &j), err
}

// Promote makes a mirror writable at the repository's newest backup or, if offline is set,
// at the last one that it has in full. If settings is nil, the volume gets none of the backup's settings.
func (s Stores) Promote(ctx context.Context, v Volume, offline bool, settings *SettingsRequest) (Status, error) {
	m, ok := v.View().Mirror()
	if !ok {
		return Status{}, cluster.EINVAL.Errorf("volume %s does not follow backups: it is already writable", v.Name())
	}
	if m.At.Number == 0 && m.Switch == 0 {
		return Status{}, cluster.EINVAL.Errorf("volume %s has no complete backup yet: see `hawser backup status`", v.Name())
	}
	var newest backupID
	if !offline {
		j, _ := v.View().Job(restoreKey)
		spec, _, _ := decodeJob(&j) // activate reports an error
		r, err := s.reopen(ctx, &spec)
		if err == nil {
			newest, err = r.newest(ctx, m.At.Number)
		}
		if err != nil {
			return Status{}, fmt.Errorf("cannot look for a newer backup (%v): use --now to promote at backup %d", err, m.At.Number)
		}
	}
	return activate(ctx, v, restoreKey, func(_ *volume.Job, s *Spec) error {
		s.Follow, s.MaxLag, s.Backup, s.Offline = false, 0, 0, offline || newest.Number == m.At.Number
		s.Settings = s.Settings.updated(settings)
		s.Unreachable = offline && s.Settings.alone()
		return nil
	})
}

// Cancel stops a job other than a restore. Unless forget is set, a backup job only loses
// its schedule, and keeps the snapshots that make the next backup incremental. An extraction
// then keeps its record too, so that it can be resumed.
func Cancel(ctx context.Context, v Volume, job Status, forget bool) error {
	key := volume.JobKey{Type: job.Type, Name: job.Location}
	if job.Type == TypeExtract {
		key.Name = job.Target
	}
	if job.Type != TypeBackup && (job.Type != TypeExtract || forget || job.Staging == "") {
		return v.Commit(ctx, volume.DeleteJob{JobKey: key, ID: job.ID})
	}
	_, err := durable.Update(ctx, v, key, func(j *volume.Job) error {
		if j.ID != job.ID {
			return cluster.ENOENT.Errorf("the job was deleted")
		}
		s, _, err := decodeJob(j)
		s.Every = 0
		j.Spec, j.State, j.Error = marshal(s), volume.JobDone, ""
		return err
	})
	if err != nil || !forget {
		return err
	}
	if err := deleteSnapshots(ctx, v, job.ID, math.MaxUint32); err != nil {
		return err
	}
	return v.Commit(ctx, volume.DeleteJob{JobKey: key, ID: job.ID})
}
