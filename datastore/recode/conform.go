package recode

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// Conform moves a blob to where the classes of its files want it. It recalls an offloaded
// blob that a file without a remote uses, and moves a local one to its files' disk class,
// unless one of them needs it where it is. If weakFor is not the zero class, the blob also
// gets at least the redundancy of that class. Conform never lowers redundancy.
func (r *Recoder) Conform(ctx context.Context, b cluster.BlobID, weakFor cluster.Class) error {
	f, ok := r.cfg.Volume.Form(b)
	if !ok || f.Imported {
		return nil
	}
	class, move := f.misplacedFor()
	disk := f.Disk
	if move {
		disk = class.Disk
	}
	if weakFor != (cluster.Class{}) && f.Remote == 0 {
		class, move = weakFor, true
	}
	if !move {
		return nil
	}
	code, copies := f.recalled(class)
	if f.Remote == 0 && survives(code, copies) < survives(f.Code, f.Copies) {
		code, copies = f.Code, f.Copies
	}
	_, err := r.recode(ctx, b, code, copies, &disk, f.Remote != 0)
	return err
}

// misplacedFor returns the class of a file for whose sake the blob must move.
func (f *Form) misplacedFor() (cluster.Class, bool) {
	i := -1
	switch {
	case f.Remote != 0:
		i = slices.IndexFunc(f.Classes, func(c cluster.Class) bool { return c.Remote == 0 })
	case !f.pinned():
		i = slices.IndexFunc(f.Classes, func(c cluster.Class) bool { return c.Disk != cluster.AnyDisk })
		if i < 0 && f.Disk != cluster.AnyDisk && len(f.Classes) > 0 {
			i = 0 // no file is entitled to these disks any more
		}
	}
	if i < 0 {
		return cluster.Class{}, false
	}
	return f.Classes[i], true
}
