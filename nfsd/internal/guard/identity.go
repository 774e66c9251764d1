package guard

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// A directory's handle does not depend on the current exports. Linux takes a directory with a
// new handle for a different one, and detaches the old one under the programs that work in it.
//
// Its location decides its export, so the handle needs no Scope. But before feature level 6,
// the directories below an exported subdirectory had it as their Scope, and clients keep those
// handles across an upgrade. The exports of that time, exports.Table.Scoped, therefore still
// decide the Scope of directories.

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
	case dir.File == vfs.Root:
		return Object{Handle{File: f}, v.grantsIn(f.Volume).whole}
	case kind != cluster.TypeDirectory:
		return dir.Child(f)
	case !dir.File.Live():
		return v.snapshotSubdirectory(dir, f)
	}
	o := Object{Handle{f, v.subdirectoryScope(dir, f)}, dir.grant}
	if g := v.volumes[f.Volume].subdirs[f]; g != nil {
		o.grant = g
	}
	return o
}
