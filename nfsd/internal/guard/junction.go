package guard

import (
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/vfs"
)

// A junction's directory leads to the root of another volume, and that volume inherits the export
// around the directory, unless the junction declines that. A handle does not show which path led to it,
// so the same export applies under the volume's own name. The junction's record names the
// directories above it, so this needs no metadata of the outer volume, which may be absent.
//
// An object in an absent volume is a pseudo-directory that tells its location to a client with
// any export there. The pool that serves the volume applies that export.
//
// Linux unmounts a junction after 500 to 1,000 s without use.

// inherited returns the export of a volume's root for a caller that matches none on the root itself.
func (v *View) inherited(id vfs.VolumeID) *grant {
	for j := v.junctions.Of(id); j != nil; j = v.junctions.Of(j.Parent) {
		if v.restricted[j.Target] {
			return nil
		}
		outer := v.volumes[j.Parent]
		for _, dir := range slices.Backward(j.Dirs) {
			if g := outer.subdirs[vfs.File(dir)]; g != nil {
				return g.unscoped
			}
		}
		if outer.whole != nil {
			return outer.whole
		}
	}
	return v.all
}

// withoutScope returns g as the export of a whole volume.
func (g *grant) withoutScope() *grant {
	if g == nil {
		return nil
	}
	whole := *g
	whole.scope, whole.locks = vfs.File{}, g.locks.withoutScope()
	return &whole
}

// Absent returns a volume's description if another pool serves it, and otherwise nil.
func (v *View) Absent(id vfs.VolumeID) *vfs.Absent {
	return v.guard.fs.Absent(id)
}

// rootOf returns a File that stands for a volume's root in leadsToExport.
func rootOf(id vfs.VolumeID) vfs.File { return vfs.File{Volume: id, Ino: cluster.RootIno} }

// volumeRoot returns the object of f, the root of a volume.
func (v *View) volumeRoot(f vfs.File) Object {
	o := Object{File: f, absent: v.Absent(f.Volume)}
	switch {
	case o.absent != nil:
	case f == rootOf(f.Volume):
		// This is the placeholder of a volume that was absent a moment ago.
		o.grant = &grant{refusal: cluster.EAGAIN, reachable: true}
	default:
		o.grant = v.grantsIn(f.Volume).whole
	}
	return o
}

// cross returns the root of the volume that a junction leads to. While the junction changes, it
// fails with EAGAIN: the change attribute of the directory above moves during that time, and a
// client must not cache the old answer under the new value.
func (v *View) cross(r *vfs.Request, j *exports.Junction) (vfs.File, vfs.Attr, error) {
	if !j.Active {
		return vfs.File{}, vfs.Attr{}, cluster.EAGAIN
	}
	return v.guard.fs.VolumeRoot(r, j.Target)
}

// refuseExcluded refuses o, an entry of an exported directory, if it is a junction to a volume in which
// the caller has no export. Hiding the name would not do: the directory's change attribute does not
// follow the exports, so a client that is admitted later would go on missing it.
func (v *View) refuseExcluded(r *vfs.Request, dir *Object, o Object) Object {
	if o.Pseudo() && !dir.Pseudo() && dir.File != vfs.Root && errors.Is(v.leadsToExport(r, o.File), cluster.ESTALE) {
		return Object{Handle: o.Handle, grant: &grant{refusal: cluster.EACCES}}
	}
	return o
}

// crossEntries wraps a callback of ReadDir so that it gets the roots of volumes in place of the
// directories of junctions. It stops the listing after setting *failure.
func (v *View) crossEntries(r *vfs.Request, failure *error, fn func(*vfs.Dirent) bool) func(*vfs.Dirent) bool {
	return func(d *vfs.Dirent) bool {
		if d.Type != cluster.TypeDirectory {
			return fn(d)
		}
		shown := *d
		if j := v.junctions.At(exports.Dir(d.File)); j != nil {
			var attr vfs.Attr
			if shown.File, attr, *failure = v.cross(r, j); *failure != nil {
				return false
			}
			if d.Attr != nil {
				shown.Attr = &attr
			}
		}
		if v.InJunction(shown.File) {
			shown.MountedOn = v.MountedOn(shown.File)
		}
		return fn(&shown)
	}
}

// InJunction reports whether f is the root of a volume that is placed in a junction.
func (v *View) InJunction(f vfs.File) bool {
	return f.Ino == cluster.RootIno && f.Live() && v.junctions.Of(f.Volume) != nil
}

// JunctionIno returns the inode number of the junction that a volume is placed in. It is far from
// the small numbers of the directories above the junction, or find(1) would see a loop.
func JunctionIno(id vfs.VolumeID) vfs.Ino { return vfs.CoveredBy(id) | 1<<31 }

// MountedOn is vfs.FS.MountedOn. A volume in a junction covers two directories, but Linux
// requires one number for both.
func (v *View) MountedOn(f vfs.File) vfs.Ino {
	if v.InJunction(f) {
		return JunctionIno(f.Volume)
	}
	return v.guard.fs.MountedOn(f)
}

// leadsThroughJunction is leadsToExport for the volumes that are placed at or below dir.
func (v *View) leadsThroughJunction(r *vfs.Request, dir vfs.File) error {
	result := cluster.ESTALE
	for _, j := range v.junctions.In(dir.Volume) {
		if dir.Ino != cluster.RootIno && !slices.Contains(j.Dirs, exports.Dir(dir)) {
			continue
		}
		switch err := v.leadsToExport(r, rootOf(j.Target)); {
		case err == nil:
			return nil
		case errors.Is(err, cluster.EAGAIN):
			result = cluster.EAGAIN
		}
	}
	return result
}

// VolumeAt returns the volume that a path below a volume's root leads to, and the path in that volume. It grants nothing.
func (v *View) VolumeAt(id vfs.VolumeID, path string) (_ vfs.VolumeID, rest string) {
	return v.junctions.Follow(id, "/"+path)
}

// Follow passes through the junctions on a path below a volume's root, without the metadata or
// the permissions of the volumes on the way. It returns the root of the last volume as Lookup
// would, and the rest of the path. Without a junction on the path, it returns root.
func (v *View) Follow(r *vfs.Request, root Object, path string) (_ Object, rest string, _ error) {
	id, rest := v.junctions.Follow(root.File.Volume, "/"+path)
	if id == root.File.Volume {
		return root, path, nil
	}
	f, attr, err := v.guard.fs.VolumeRoot(r, id)
	if err != nil {
		return Object{}, rest, err
	}
	o, _, err := v.found(r, v.volumeRoot(f), attr)
	return o, rest, err
}

// JunctionPath returns the path on this server of the junction that a volume is placed in. It
// returns "" if there is none, or if a client can know it by several paths, because the outer
// volume is itself in a junction. That junction need not be served here: a client that has followed
// the outer volume from another pool keeps the path that it had there.
func (v *View) JunctionPath(r *vfs.Request, id vfs.VolumeID) string {
	j := v.junctions.Of(id)
	if j == nil || v.junctions.Of(j.Parent) != nil {
		return ""
	}
	outer, err := v.guard.fs.Volume(r, rootOf(j.Parent))
	if err != nil {
		return ""
	}
	return "/" + outer.Name + j.Path
}
