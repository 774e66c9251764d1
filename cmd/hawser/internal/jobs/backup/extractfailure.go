package backup

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// freeStep is how many names of a failed copy one command deletes.
const freeStep = 64

// endFailedExtraction returns the outcome of an attempt. Damage and every refusal by the file system end the
// job, because its copy would hold, and go on taking, the space that users free. Only an outage is retried.
func (t *task) endFailedExtraction(ctx context.Context, cause error) error {
	switch {
	case errors.Is(cause, errDamaged) && t.repo.pruned(ctx, t.cursor.Target.backupID):
		cause = fmt.Errorf("backup %d was pruned: restore another", t.cursor.Target.Number)
	case errors.Is(cause, errDamaged):
		cause = withPartialHint(cause)
	case errors.Is(cause, cluster.ESTALE):
		cause = fmt.Errorf("the partial copy or its directory was removed: repeat the command: %w", cause)
	case errors.Is(cause, cluster.EEXIST):
		cause = fmt.Errorf("%q was created meanwhile: choose a new path", t.spec.Extraction.Target)
	case !isRefusal(cause):
		return cause
	}
	switch err := t.freeStaging(ctx); {
	case isRefusal(err):
		cause = fmt.Errorf("%w; the partial copy stays in %q: %w", cause, t.cursor.Staging.path(&t.spec), err)
	case err != nil:
		return errors.Join(cause, err)
	}
	return durable.Permanent(cause)
}

func isRefusal(err error) bool {
	errno, _ := errors.AsType[cluster.Errno](err)
	return errno.IsRefusal()
}

// freeStaging deletes the staging directory. Once that is in the trash, the volume frees it even if this job stops.
func (t *task) freeStaging(ctx context.Context) error {
	s, dir := t.cursor.Staging, t.spec.Extraction.Dir
	if err := t.run.Note(ctx, marshal(t.cursor)); err != nil { // no later run is using the directory
		return err
	}
	if e, exists := t.Volume.View().Lookup(dir, s.Name); exists && e.Ino == s.Ino {
		at := path.Join("/", t.Volume.View().DirPaths([]cluster.Ino{dir})[dir], s.Name)
		if err := t.Volume.Commit(ctx, volume.RemoveTree{Dir: dir, Name: s.Name, Ino: s.Ino, Path: at}); err != nil {
			return err
		}
	}
	for r, _ := t.Volume.View().Removal(s.Ino); r.Freeing; r, _ = t.Volume.View().Removal(s.Ino) {
		if err := t.Volume.Commit(ctx, volume.FreeRemoval{Ino: s.Ino, Max: freeStep}); err != nil {
			return err
		}
	}
	t.cursor.Staging = staging{}
	return t.run.Note(ctx, marshal(t.cursor))
}
