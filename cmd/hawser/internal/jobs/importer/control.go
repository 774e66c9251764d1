package importer

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

func newGen() uint32 { return max(rand.Uint32(), 1) }

// MakeRoot finds or creates the directory at a path within a volume, and its parents. parents has the
// attributes for the nearest parents, from the inside out. Other new directories get the mode 755.
func MakeRoot(ctx context.Context, v Volume, name string, parents ...cluster.SetAttr) (cluster.Ino, error) {
	dir := cluster.RootIno
	parts := strings.FieldsFunc(name, func(r rune) bool { return r == '/' })
	for i, part := range parts {
		attr := cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o755}
		if above := len(parts) - 1 - i; above > 0 && above <= len(parents) {
			attr = parents[above-1]
		}
		err := v.Commit(ctx, volume.Create{Dir: dir, Name: part, Type: cluster.TypeDirectory, How: volume.Guarded, Gen: newGen(), Attr: attr})
		if errors.Is(err, cluster.EROFS) {
			return 0, cluster.EROFS.Errorf("the path is in a sealed dataset or a read-only volume")
		}
		if err != nil && !errors.Is(err, cluster.EEXIST) {
			return 0, err
		}
		e, _ := v.View().Lookup(dir, part)
		if dir = e.Ino; e.Type != cluster.TypeDirectory {
			return 0, cluster.ENOTDIR
		}
	}
	return dir, nil
}

// Begin starts an import into an empty directory. Where the same source was imported
// before, it resumes that import or adds a copy or verification; with refresh, it lists the source again.
func Begin(ctx context.Context, v Volume, spec Spec, refresh bool) error {
	if _, ok := v.View().Mirror(); ok { // or the job would wait, and run after a promotion
		return cluster.EROFS.Errorf("the volume is read-only while it is restored or follows backups")
	}
	if err := forgetDeleted(ctx, v); err != nil {
		return err
	}
	if _, err := ownSeal(v.View(), spec.Root); err != nil {
		return err
	}
	if refresh { // a confirmation was for the previous listing
		if err := safety.Rearm(ctx, v, jobKey(spec.Root)); err != nil {
			return err
		}
	}
	_, err := durable.Update(ctx, v, jobKey(spec.Root), func(j *volume.Job) error {
		x, err := decode(*j)
		if err != nil {
			return err
		}
		empty := v.View().ReadDir(spec.Root, 0, func(*volume.Dirent) bool { return false })
		err = x.plan(spec, refresh, empty)
		j.Spec, j.Cursor, j.State, j.Due, j.Error, j.Failures = encode(x.Spec), encode(x.Cursor), volume.JobActive, 0, "", 0
		return err
	})
	return err
}

func (x *Import) plan(spec Spec, refresh, empty bool) error {
	same := x.Remote == spec.Remote && x.Prefix == spec.Prefix
	spec.Pass = x.Pass
	switch {
	case same && refresh, empty && !x.Active():
		spec.Pass++
		x.Cursor = Cursor{Phase: Listing}
	case x.Job.Version == 0:
		return cluster.EEXIST.Errorf("the directory is not empty and no import made it: choose a new path")
	case !same:
		return cluster.EEXIST.Errorf("the directory holds an import of %q: choose a new path", x.URL)
	case x.Phase == Copying, x.Phase == Done && (spec.Copy || spec.Verify):
		x.Phase = Verifying
	case x.Phase != Done:
	default:
		return cluster.EEXIST.Errorf("it is already imported: use --refresh to take in changes")
	}
	spec.Copy = spec.Copy || same && x.Copy
	spec.Verify = spec.Verify || same && x.Verify
	x.Spec, x.Conversion = spec, 0
	return nil
}

// forgetDeleted deletes the records of imports whose directories are gone.
func forgetDeleted(ctx context.Context, v Volume) error {
	for _, x := range All(v.View()) {
		if _, ok := v.View().Inode(x.Root); ok {
			continue
		}
		if err := v.Commit(ctx, volume.DeleteJob{JobKey: x.Job.JobKey, ID: x.Job.ID}); err != nil {
			return err
		}
	}
	return nil
}

// Cancel stops an import and its copy. The files stay as they are, and sealed if they were.
// sleep is as in Importer.
func Cancel(ctx context.Context, v Volume, root cluster.Ino, sleep func(context.Context, time.Duration) bool) error {
	_, err := durable.Update(ctx, v, jobKey(root), func(j *volume.Job) error {
		x, err := decode(*j)
		if j.Version == 0 || x.Phase == Done {
			return cluster.ENOENT.Errorf("no import into this directory is in progress")
		}
		j.State, j.Error, j.Failures = volume.JobDone, "", 0
		return err
	})
	if err == nil {
		err = endRefresh(ctx, v, root, sleep)
	}
	if c, _ := v.View().Conversion(root); err == nil && c.CopyImported && c.State == volume.Converting {
		c.State = volume.ConversionCancelled
		if err = v.Commit(ctx, volume.PutConversion{Conversion: c}); errors.Is(err, cluster.ENOENT) {
			return nil // it has just ended
		}
	}
	return err
}
