package guard

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// anchor returns the directory at which the search for h's export starts. A directory is
// judged by its current location, however its handle was obtained. Other files do not
// record their parents, so they keep the handle's scope, which may be zero.
func (v *View) anchor(r *vfs.Request, h Handle, in volumeGrants) (vfs.File, error) {
	if !h.File.Live() {
		return v.snapshotAnchor(r, h, in)
	}
	if in.subdirs[h.File] != nil {
		return h.File, nil
	}
	attr, ok := v.guard.peek(h.File.Volume, h.File.Ino)
	if !ok || attr.Gen != h.File.Gen {
		var err error
		if attr, err = v.guard.fs.Getattr(r, h.File); errors.Is(err, cluster.ESTALE) {
			return h.Scope, nil // a retransmission can still have a stored result
		} else if err != nil {
			return vfs.File{}, err
		}
	}
	if attr.Type != cluster.TypeDirectory {
		return h.Scope, nil
	}
	// Skip ahead on the local replica: LookupParent can cost a round trip to the leader.
	for range maxDepth {
		dir := vfs.File{Volume: h.File.Volume, Ino: attr.Ino, Gen: attr.Gen}
		if in.subdirs[dir] != nil || dir.Ino == cluster.RootIno && in.whole != nil {
			return dir, nil
		}
		if attr, ok = v.guard.peek(dir.Volume, attr.Parent); !ok || dir.Ino == cluster.RootIno {
			break
		}
	}
	return h.File, nil
}

func (g *Guard) peek(volume vfs.VolumeID, ino vfs.Ino) (vfs.Attr, bool) {
	if fs := g.fs.Peeker; fs != nil {
		return fs.Peek(volume, ino)
	}
	return vfs.Attr{}, false
}
