package guard

import (
	"cmp"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/vfs"
)

// Root returns the directory that lists the volumes.
func (v *View) Root() (Object, error) {
	o := Object{File: vfs.Root}
	if v.all != nil && (v.all.refusal == nil || len(v.access.Grants) == 1) {
		o.grant = v.all
		return o, o.Refusal()
	}
	return o, v.admission
}

// Enter returns the object of a handle that the caller has presented.
func (v *View) Enter(r *vfs.Request, h Handle) (Object, error) {
	o, err := v.enter(r, h)
	if err == nil && h.File.Control() && o.absent == nil && !o.grant.selfService() {
		return Object{}, cluster.ESTALE
	}
	return o, err
}

func (v *View) enter(r *vfs.Request, h Handle) (Object, error) {
	if h.File == vfs.Root {
		return v.Root()
	}
	if v.guard.fs.Suspended(h.File.Volume) {
		return Object{}, cluster.EAGAIN
	}
	if a := v.Absent(h.File.Volume); a != nil {
		return Object{Handle: h, absent: a}, v.leadsToExport(r, rootOf(a.ID))
	}
	in := v.grantsIn(h.File.Volume)
	g := in.whole
	if len(in.subdirs) > 0 {
		dir, err := v.anchor(r, h, in)
		if err != nil {
			return Object{}, err
		}
		if dir != (vfs.File{}) {
			return v.locate(r, h, dir, in)
		}
	}
	if g == nil {
		return v.locate(r, h, h.File, in)
	}
	return Object{Handle: h, grant: g}, g.refusal
}

// locate gives h the nearest export at or above dir. Without one, h can still be a pseudo-directory.
func (v *View) locate(r *vfs.Request, h Handle, dir vfs.File, in volumeGrants) (Object, error) {
	g := in.subdirs[dir.At(0)]
	if g == nil && len(in.subdirs) > 0 {
		err := v.ascend(r, dir, func(parent vfs.File) bool {
			g = in.subdirs[parent.At(0)]
			return g == nil
		})
		if err != nil {
			return Object{}, err
		}
	}
	if g == nil {
		g = in.whole
	}
	if g == nil {
		return Object{Handle: h}, v.leadsToExport(r, h.File)
	}
	return Object{Handle: h, grant: g}, g.refusal
}

// maxDepth bounds a walk to the root, which concurrent renames could keep going.
const maxDepth = 1 << 16

// ascend visits the ancestors of dir in its volume, until visit returns false. It returns
// ESTALE if dir is gone or not a directory.
func (v *View) ascend(r *vfs.Request, dir vfs.File, visit func(vfs.File) bool) error {
	user := *r.Cred()
	*r.Cred() = vfs.Cred{}
	defer func() { *r.Cred() = user }()
	for range maxDepth {
		if dir.Ino == cluster.RootIno {
			return nil
		}
		parent, _, err := v.guard.fs.LookupParent(r, dir)
		switch {
		case errors.Is(err, cluster.ENOTDIR), errors.Is(err, cluster.ESYMLINK), errors.Is(err, cluster.ENOENT):
			return cluster.ESTALE
		case err != nil || !visit(parent):
			return err
		}
		dir = parent
	}
	return cluster.ESTALE
}

// leadsToExport returns nil if dir is an ancestor of a reachable export. Ancestors are not
// cached, because a rename on any node changes them.
func (v *View) leadsToExport(r *vfs.Request, dir vfs.File) error {
	if !dir.Live() {
		return cluster.ESTALE
	}
	result := v.leadsThroughJunction(r, dir)
	if result == nil {
		return nil
	}
	// A root with an export of its own is asked about only if it is absent or beyond a junction.
	if g := v.grantsIn(dir.Volume).whole; g != nil && dir.Ino == cluster.RootIno {
		if g.reachable {
			return nil
		}
		if !errors.Is(result, cluster.EAGAIN) {
			result = g.refusal
		}
	}
	for export, g := range v.volumes[dir.Volume].subdirs {
		found := dir.Ino == cluster.RootIno
		if !found {
			err := v.ascend(r, export, func(parent vfs.File) bool {
				found = parent == dir
				return !found
			})
			if err != nil && !errors.Is(err, cluster.ESTALE) {
				return err
			}
		}
		if found && g.reachable {
			return nil
		}
		if found && g.pending() {
			result = cluster.EAGAIN
		}
	}
	return result
}

// Lookup is vfs.FS.Lookup. r has the credential for dir; the result may need another.
func (v *View) Lookup(r *vfs.Request, dir *Object, name string) (Object, vfs.Attr, error) {
	f, attr, err := v.guard.fs.Lookup(r, dir.File, name)
	if err == nil && dir.File.Snapshot == vfs.SnapshotList {
		err = v.checkVersion(r, dir, f)
	}
	if j := v.junctions.At(exports.Dir(f)); err == nil && j != nil {
		f, attr, err = v.cross(r, j)
	}
	if err != nil {
		return Object{}, attr, err
	}
	v.noteFound(dir, name, f, attr.Type)
	return v.found(r, v.refuseExcluded(r, dir, v.Entry(dir, f, attr.Type)), attr)
}

// found completes a lookup: it hides a pseudo-directory that leads to no export.
func (v *View) found(r *vfs.Request, o Object, attr vfs.Attr) (Object, vfs.Attr, error) {
	if !o.Pseudo() {
		return o, attr, o.Refusal()
	}
	err := v.leadsToExport(r, o.File)
	if errors.Is(err, cluster.ESTALE) {
		err = cluster.ENOENT
	}
	v.Adjust(&o, &attr)
	return o, attr, err
}

// Parent is vfs.FS.LookupParent, with credentials as for Lookup. It locates the parent
// from scratch, because dir may have been moved out of its export. user is the caller before squashing.
func (v *View) Parent(r *vfs.Request, dir *Object, user vfs.Cred) (o Object, attr vfs.Attr, err error) {
	f, attr, err := v.guard.fs.LookupParent(r, dir.File)
	if err == nil && v.InJunction(dir.File) {
		f, attr, err = v.aboveJunction(r, v.junctions.Of(dir.File.Volume), user)
	}
	switch {
	case err != nil:
		return o, attr, err
	case f.Ino == cluster.RootIno && f != vfs.Root && f.Volume != dir.File.Volume:
		return v.found(r, v.volumeRoot(f), attr)
	case f.IsControlDir():
		return Object{Handle: Handle{f, dir.Scope}, grant: dir.grant}, attr, nil
	case !f.Live():
		return v.snapshotParent(r, dir, f, attr)
	case f == vfs.Root:
		o, err = v.Root()
	default:
		h := Handle{File: f}
		if h.Scope, err = v.directoryScope(r, f); err == nil {
			o, err = v.locate(r, h, f, v.grantsIn(f.Volume))
		}
	}
	v.Adjust(&o, &attr)
	return o, attr, err
}

// Adjust makes the change attribute of a pseudo-directory follow the exports, so that
// clients drop cached listings. The View's methods return adjusted attributes.
func (v *View) Adjust(o *Object, attr *vfs.Attr) {
	if o.Pseudo() || o.File == vfs.Root {
		attr.Change += v.version
	}
}

// ReadDir is vfs.FS.ReadDir without hidden entries. fn must reveal neither the handle nor
// the attributes of an entry that has a Refusal.
func (v *View) ReadDir(r *vfs.Request, dir *Object, cookie uint64, attrs bool, fn func(*vfs.Dirent, Object) bool) (eof bool, err error) {
	if dir.File.Snapshot == vfs.SnapshotList {
		return v.readVersions(r, dir, cookie, attrs, fn)
	}
	filter := dir.Pseudo() || dir.File == vfs.Root
	var ancestors map[vfs.File]bool
	if filter {
		if ancestors, err = v.ancestors(r, dir.File.Volume); err != nil {
			return false, err
		}
	}
	var failure error
	visit := func(d *vfs.Dirent) bool {
		o := v.refuseExcluded(r, dir, v.Entry(dir, d.File, d.Type))
		if attrs && (d.Type == cluster.TypeDirectory || !d.File.Live()) { // the parent index has the other names
			v.noteFound(dir, d.Name, d.File, d.Type)
		}
		switch {
		case !filter && (!o.Pseudo() || o.absent != nil):
			return fn(d, o)
		case !o.Pseudo():
			return !o.grant.reachable || fn(d, o)
		case filter && !ancestors[d.File] && (d.File.Volume == dir.File.Volume || v.leadsToExport(r, d.File) != nil):
			return true
		}
		shown := *d
		if d.Attr != nil {
			attr := *d.Attr
			v.Adjust(&o, &attr)
			shown.Attr = &attr
		}
		return fn(&shown, o)
	}
	if v.junctions.Version > 0 {
		visit = v.crossEntries(r, &failure, visit)
	}
	eof, err = v.guard.fs.ReadDir(r, dir.File, cookie, attrs, visit)
	return eof, cmp.Or(failure, err)
}

// ancestors returns the ancestors of the reachable exports in a volume, and of the junctions
// that lead to one.
func (v *View) ancestors(r *vfs.Request, id vfs.VolumeID) (map[vfs.File]bool, error) {
	all := map[vfs.File]bool{}
	for export, g := range v.volumes[id].subdirs {
		if !g.reachable {
			continue
		}
		err := v.ascend(r, export, func(parent vfs.File) bool {
			seen := all[parent]
			all[parent] = true
			return !seen
		})
		if err != nil && !errors.Is(err, cluster.ESTALE) {
			return nil, err
		}
	}
	for _, j := range v.junctions.In(id) {
		if v.leadsToExport(r, rootOf(j.Target)) == nil {
			for _, dir := range j.Dirs {
				all[vfs.File(dir)] = true
			}
		}
	}
	return all, nil
}
