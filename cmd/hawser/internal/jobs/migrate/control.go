package migrate

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// A Volume commits commands. Its methods return after View shows their effect.
type Volume interface {
	durable.Records
	Commit(context.Context, fsm.Body) error
	Sync(context.Context) error
}

// Begin starts a pass, in place of any that is running. Unless force is set, the destination must be
// empty or have been migrated from the same source.
//
// It never continues an unfinished pass. That would skip the subtrees which the pass has finished,
// although the administrator may have stopped the source's users only after that.
func Begin(ctx context.Context, v Volume, spec Spec, force bool) error {
	root, _ := v.View().Inode(spec.Root)
	seal, _ := v.View().Seal(root.Seal)
	if v.View().Immutable(spec.Root) && !seal.User.Set {
		return cluster.EROFS.Errorf("the path is in a sealed dataset or a read-only volume")
	}
	if outer, busy := beingCopied(v.View(), spec.Root); busy {
		return cluster.ECONFLICT.Errorf("the migration to %q is copying this directory: wait for it, or run `hawser migrate cancel`", outer.Path)
	}
	if err := Tidy(ctx, v); err != nil {
		return err
	}
	_, err := durable.Update(ctx, v, jobKey(spec.Root), func(j *volume.Job) error {
		last, err := Decode(*j)
		if err == nil {
			err = spec.follow(&last, force || isEmpty(v.View(), spec.Root))
		}
		spec.Nested = last.Nested || j.Version == 0 && !isEmpty(v.View(), spec.Root) && isInCopy(v.View(), spec.Root)
		spec.Pass, spec.Started = last.Pass+1, cluster.Time(time.Now().UnixNano())
		j.Spec, j.Cursor, j.Progress = encode(spec), encode(Cursor{Phase: Starting}), volume.JobProgress{}
		j.State, j.Due, j.Error, j.Failures = volume.JobActive, 0, "", 0
		if spec.FilesFrom {
			awaitList(j, v.Now())
		}
		return err
	})
	return err
}

// follow prepares a spec for the pass after last. Unless anySource is set, both must have the same source.
func (s *Spec) follow(last *Migration, anySource bool) error {
	if err := last.CheckList(s); err != nil {
		return err
	}
	finished := last.Phase == Done
	s.Recognized = anySource || (last.Recognized || finished) && last.Origin.Proves(s.Origin)
	s.Baseline = last.Baseline
	if finished && !last.FilesFrom {
		s.Baseline = last.Files + last.Directories
	}
	if anySource {
		return nil
	}
	return last.mayContinue(s)
}

func (x *Migration) mayContinue(next *Spec) error {
	switch {
	case x.Job.Version == 0:
		return cluster.EEXIST.Errorf("the directory is not empty: choose a new path, or use --force to copy into it")
	case x.Source != next.Source:
		return cluster.EEXIST.Errorf("the directory holds a copy of %q: choose a new path, or use --force to change its source", x.Source)
	}
	if err := x.checkFingerprint(source.Fingerprint{Root: next.Fingerprint, Origin: next.Origin}); err != nil {
		return cluster.ECONFLICT.Errorf("%v; use --force if it was replaced on purpose", err)
	}
	return nil
}

func isEmpty(v volume.View, dir cluster.Ino) bool {
	return v.ReadDir(dir, 0, func(*volume.Dirent) bool { return false })
}

// Cancel stops a pass, or dismisses one that has failed. No command of the pass takes effect afterwards.
func Cancel(ctx context.Context, v Volume, root cluster.Ino) (volume.Job, error) {
	j, err := durable.Update(ctx, v, jobKey(root), func(j *volume.Job) error {
		if j.Version == 0 {
			return cluster.ENOENT.Errorf("this directory is not the destination of a migration: see `hawser migrate list`")
		}
		x, err := Decode(*j)
		x.Attempt = 0
		j.Spec, j.State, j.Error, j.Failures = encode(x.Spec), volume.JobDone, "", 0
		return err
	})
	if err != nil {
		return j, err
	}
	return j, safety.Rearm(ctx, v, j.JobKey)
}

// Forget cancels a migration, and deletes its report and its record. It can be repeated after an error.
func Forget(ctx context.Context, v Volume, root cluster.Ino) error {
	j, err := Cancel(ctx, v, root)
	if err == nil {
		err = forgetAllNotes(ctx, v, j)
	}
	if err != nil {
		return err
	}
	// Rules have counted the ages of the copies from the record's last change.
	if err := v.Commit(ctx, volume.RestartAges{Inos: []cluster.Ino{root}}); err != nil {
		return err
	}
	return v.Commit(ctx, volume.DeleteJob{JobKey: j.JobKey, ID: j.ID})
}

// Tidy forgets the ended migrations whose destinations are gone, and dismisses the failure of one whose
// destination `hawser rm` has removed. No path leads to them, so an administrator cannot.
func Tidy(ctx context.Context, v Volume) (err error) {
	for _, x := range All(v.View()) {
		switch a, exists := v.View().Inode(x.Root); {
		case x.Active():
		case !exists:
			err = Forget(ctx, v, x.Root)
		case x.Job.State == volume.JobFailed && v.View().Removed(&a):
			_, err = Cancel(ctx, v, x.Root)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// forgetAllNotes deletes the notes of the latest pass, and those that outlast a pass.
func forgetAllNotes(ctx context.Context, v Volume, j volume.Job) error {
	if err := forgetNotes(ctx, v, j, allNotes...); err != nil {
		return err
	}
	return forgetNotes(ctx, v, j, placeNotes, listNotes, nlinkNotes)
}

func forgetNotes(ctx context.Context, v Volume, j volume.Job, kinds ...volume.NoteKind) error {
	for _, kind := range kinds {
		for len(v.View().JobNotes(j.ID, kind, "", 1)) > 0 {
			if err := v.Commit(ctx, volume.ForgetNotes{Fence: j.SpecFence(), Notes: kind}); err != nil {
				return err
			}
		}
	}
	return nil
}
