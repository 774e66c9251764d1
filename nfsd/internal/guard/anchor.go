package guard

import (
	"cmp"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// anchor returns the directory at which the search for h's export starts, or the zero File for
// the volume's own export. An object is judged by its current location, however its handle was
// obtained. The handle's scope decides for a file that is in none of the caller's exports, or
// whose volume does not record its parents.
func (v *View) anchor(r *vfs.Request, h Handle, in volumeGrants) (vfs.File, error) {
	if !h.File.Live() {
		return v.snapshotAnchor(r, h, in)
	}
	if in.subdirs[h.File] != nil {
		return h.File, nil
	}
	attr, ok := v.guard.fs.Peek(h.File.Volume, h.File.Ino)
	if !ok || attr.Gen != h.File.Gen {
		var err error
		if attr, err = v.guard.fs.Getattr(r, h.File); errors.Is(err, cluster.ESTALE) {
			return h.Scope, nil // a retransmission can still have a stored result
		} else if err != nil {
			return vfs.File{}, err
		}
	}
	if attr.Type != cluster.TypeDirectory {
		return v.fileAnchor(r, h, in)
	}
	// Skip ahead on the local replica: LookupParent can cost a round trip to the leader.
	if g, _ := v.peekGrant(h.File.Volume, h.File.Ino, in); g != nil {
		return g.scope, nil
	}
	return h.File, nil
}

// Host returns the caller's address.
func (v *View) Host() string { return v.host }

// ForRemoval returns the handle with which to Enter a directory in order to remove name from it. A volume.Aside
// outlasts its directory, whose location is then unknown. So the export of the file becomes the Scope.
func (v *View) ForRemoval(r *vfs.Request, dir Handle, name string) Handle {
	ino, id := vfs.AsideIno(name), dir.File.Volume
	if ino == 0 || !dir.File.Live() || len(v.volumes[id].subdirs) == 0 {
		return dir
	}
	_, err := v.guard.fs.Getattr(r, dir.File) // also lets the local replica catch up
	_, dirExists := v.guard.fs.Peek(id, dir.File.Ino)
	attr, fileExists := v.guard.fs.Peek(id, ino)
	if !errors.Is(err, cluster.ESTALE) || dirExists || !fileExists {
		return dir
	}
	if o, err := v.Enter(r, Handle{File: vfs.File{Volume: id, Ino: ino, Gen: attr.Gen}}); err == nil {
		dir.Scope = o.Subdirectory()
	}
	return dir
}

// fileAnchor is anchor for a live file that is not a directory.
func (v *View) fileAnchor(r *vfs.Request, h Handle, in volumeGrants) (vfs.File, error) {
	for caughtUp := false; ; caughtUp = true {
		parents, _ := v.guard.fs.PeekParents(h.File.Volume, h.File.Ino)
		switch g, sure := v.fileGrant(h, parents, in); {
		case sure && g != nil:
			return g.scope, nil
		case caughtUp && sure:
			return h.Scope, nil
		case caughtUp:
			return vfs.File{}, cluster.EAGAIN
		}
		// Before refusing the handle, let the local replica catch up.
		if _, err := v.guard.fs.Getattr(r, h.File); err != nil && !errors.Is(err, cluster.ESTALE) {
			return vfs.File{}, err
		}
	}
}

// fileGrant returns the export of a file in the given directories, or nil. Among several, it
// prefers the one that the handle names, and then one that allows the most. sure is false if a
// directory has just been removed.
func (v *View) fileGrant(h Handle, parents []vfs.Ino, in volumeGrants) (best *grant, sure bool) {
	named := in.whole
	if h.Scope != (vfs.File{}) {
		if named = in.subdirs[h.Scope]; named == nil {
			if scope, _ := v.guard.fs.Peek(h.Scope.Volume, h.Scope.Ino); scope.Gen == h.Scope.Gen {
				named, _ = v.peekGrant(h.Scope.Volume, h.Scope.Ino, in)
			}
		}
	}
	for _, dir := range parents {
		g, ok := v.peekGrant(h.File.Volume, dir, in)
		switch {
		case !ok, g != nil && g == named:
			return g, ok
		case g.rank() > best.rank():
			best = g
		}
	}
	return cmp.Or(best, named), true
}

// rank orders grants by what they allow.
func (g *grant) rank() int {
	switch {
	case g == nil:
		return 0
	case g.refusal != nil:
		return 1
	case g.ReadOnly:
		return 2
	}
	return 3
}

// peekGrant returns the export of a directory according to the local replica, or nil. It
// returns false if that lacks the directory.
func (v *View) peekGrant(volume vfs.VolumeID, dir vfs.Ino, in volumeGrants) (*grant, bool) {
	export, ok := v.guard.peekAbove(volume, dir, func(d vfs.File) bool { return in.subdirs[d] != nil })
	if !ok {
		return nil, false
	}
	return cmp.Or(in.subdirs[export], in.whole), true
}

// peekAbove returns the nearest matching directory at or above dir according to the local
// replica, or the zero File. It returns false if that lacks one of the directories.
func (g *Guard) peekAbove(volume vfs.VolumeID, dir vfs.Ino, match func(vfs.File) bool) (vfs.File, bool) {
	for range maxDepth {
		if dir == cluster.RootIno {
			return vfs.File{}, true
		}
		attr, ok := g.fs.Peek(volume, dir)
		if !ok {
			break
		}
		if f := (vfs.File{Volume: volume, Ino: dir, Gen: attr.Gen}); match(f) {
			return f, true
		}
		dir = attr.Parent
	}
	return vfs.File{}, false
}
