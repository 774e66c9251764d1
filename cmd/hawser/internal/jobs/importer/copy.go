package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// copy runs a conversion that stores the data in the class of the root. It returns at each progress.
func (r *run) copy(ctx context.Context) error {
	first, _ := r.Volume.View().Conversion(r.Root)
	return r.poll(ctx, func() (bool, error) {
		c, ok := r.Volume.View().Conversion(r.Root)
		switch {
		case ok && c.State == volume.Converting && !c.CopyImported: // an administrator's goes first
			return false, nil
		case !ok || c.ID != r.Conversion || !c.CopyImported:
			if r.classIsChanging() {
				return false, nil
			}
			return true, r.beginCopy(ctx)
		case c.State == volume.ConversionCancelled:
			return true, errors.New("the copy was cancelled: import again to resume it, or run `hawser dataset cancel`")
		case c.State == volume.Converted:
			r.Phase = Done
		case c.Bytes != r.Copied:
		case c.Errors > first.Errors:
			return true, errors.New("failed to copy some data: see `hawser health`, and use --refresh if objects have changed")
		default:
			return false, nil
		}
		r.Copied = c.Bytes
		return true, nil
	})
}

// classIsChanging reports whether the conversion of a directory above has yet to give the root
// its class. The copy must wait for that: as the later conversion, it would keep the old class.
func (r *run) classIsChanging() bool {
	v := r.Volume.View()
	root, _ := v.Inode(r.Root)
	own, _ := v.Conversion(r.Root)
	for dir, ok := v.Inode(root.Parent); ok; dir, ok = v.Inode(dir.Parent) {
		if c, found := v.Conversion(dir.Ino); found && c.State == volume.Converting && c.ID > own.ID && !c.Produces(root.Class) {
			return true
		}
		if dir.Parent == dir.Ino {
			break
		}
	}
	return false
}

func (r *run) beginCopy(ctx context.Context) error {
	root, _ := r.Volume.View().Inode(r.Root)
	c := volume.NewConversion(r.Root, r.Path, root.Class)
	c.CopyImported, c.KeepsRivals = true, true
	if err := r.Volume.Commit(ctx, volume.PutConversion{Conversion: c}); err != nil {
		return fmt.Errorf("start the copy: %w", err)
	}
	c, _ = r.Volume.View().Conversion(r.Root)
	r.Conversion = c.ID
	return nil
}

// copyVerified starts the copy while some objects are bad. The conversion counts their blobs as errors and copies the others.
func (r *run) copyVerified(ctx context.Context) error {
	c, ok := r.Volume.View().Conversion(r.Root)
	if !r.Copy || r.Conversion != 0 || ok && c.State == volume.Converting || r.classIsChanging() {
		return nil
	}
	if err := r.beginCopy(ctx); err != nil {
		return err
	}
	return r.save(ctx)
}
