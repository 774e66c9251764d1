package guard

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// A handle does not depend on the current exports. Linux takes an object with a new handle for a
// different one. It detaches the old directory under the programs that work in it, and keeps two
// caches and two sets of local locks for a file.
//
// An object's location decides its export, so the handle needs no Scope. But before release
// 0.3, everything below an exported subdirectory had it as its Scope, and clients keep those
// handles across an upgrade. The exports of that time, exports.Table.Scoped, therefore still
// decide the Scope.

// Child returns dir if f is its file. Otherwise f must be an entry of dir that is not a directory.
func (v *View) Child(dir *Object, f vfs.File) Object {
	if f == dir.File {
		return *dir
	}
	return Object{Handle: Handle{f, v.fileScope(dir, f)}, grant: dir.grant}
}

// fileScope returns the Scope of f, an entry of dir that is not a directory. The permanent Scope
// serves only if Enter would give that handle dir's export. If not, as for a hard link between
// two exports or a file in a snapshot, the handle names the export.
func (v *View) fileScope(dir *Object, f vfs.File) vfs.File {
	export := dir.Subdirectory()
	if !f.Live() || dir.Pseudo() {
		return export
	}
	in, permanent := v.grantsIn(f.Volume), Handle{File: f}
	if len(in.scoped) > 0 {
		if dir.Scope == export && in.scoped[export] && !in.scoped[dir.File] {
			return export
		}
		permanent.Scope, _ = v.guard.peekAbove(f.Volume, dir.File.Ino, func(d vfs.File) bool { return in.scoped[d] })
	}
	if permanent.Scope == export {
		return export
	}
	// The local replica may not have applied the creation of f yet.
	parents, indexed := v.guard.fs.PeekParents(f.Volume, f.Ino)
	if indexed && (len(parents) == 0 || len(parents) == 1 && parents[0] == dir.File.Ino) {
		return permanent.Scope
	}
	if g, _ := v.fileGrant(permanent, parents, in); g == dir.grant {
		return permanent.Scope
	}
	return export
}

// subdirectoryScope returns the Scope of f, a live subdirectory or the .snapshot of dir.
func (v *View) subdirectoryScope(dir *Object, f vfs.File) vfs.File {
	switch scoped := v.volumes[f.Volume].scoped; {
	case scoped[f]:
		return vfs.File{}
	case scoped[dir.File]:
		return dir.File
	}
	return dir.Scope
}

// directoryScope returns the Scope of a live directory or a .snapshot whose parent is not at hand.
func (v *View) directoryScope(r *vfs.Request, dir vfs.File) (scope vfs.File, err error) {
	switch scoped := v.volumes[dir.Volume].scoped; {
	case len(scoped) == 0 || scoped[dir]:
	case scoped[dir.At(0)]:
		scope = dir.At(0)
	default:
		err = v.ascend(r, dir.At(0), func(parent vfs.File) bool {
			if scoped[parent] {
				scope = parent
			}
			return !scoped[parent]
		})
	}
	return scope, err
}

// Entry returns the object of an entry of dir. If that is Pseudo, it may be hidden.
func (v *View) Entry(dir *Object, f vfs.File, kind vfs.FileType) Object {
	switch {
	case dir.File.Volume != f.Volume: // in Root, or through a junction
		return v.volumeRoot(f)
	case kind != cluster.TypeDirectory:
		return v.Child(dir, f)
	case !dir.File.Live():
		return v.snapshotSubdirectory(dir, f)
	}
	o := Object{Handle: Handle{f, v.subdirectoryScope(dir, f)}, grant: dir.grant}
	if g := v.volumes[f.Volume].subdirs[f]; g != nil {
		o.grant = g
	}
	return o
}
