package guard

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/vfs"
)

// Within a volume, a client that has a directory's handle has passed through the directories above
// it. That does not hold at a junction, because the inner volume is also reachable under its own
// name. So ".." leaves it only for a user who could also look up the result from the outer volume's
// root. That root has a name of its own too, and a further ".." checks the next volume.

// aboveJunction returns the directory that contains a junction. If the outer volume is absent, it
// returns that volume's root, and the other pool checks each lookup from there.
func (v *View) aboveJunction(r *vfs.Request, j *exports.Junction, user vfs.Cred) (vfs.File, vfs.Attr, error) {
	root, attr, err := v.guard.fs.VolumeRoot(r, j.Parent)
	dir := v.volumeRoot(root)
	if err != nil || len(j.Dirs) == 1 || dir.absent != nil {
		return root, attr, err
	}
	for _, next := range j.Dirs[:len(j.Dirs)-1] {
		if err := v.checkSearch(r, &dir, user); err != nil {
			return vfs.File{}, vfs.Attr{}, err
		}
		dir = v.Entry(&dir, vfs.File(next), cluster.TypeDirectory)
	}
	attr, err = v.guard.fs.Getattr(r, dir.File)
	return dir.File, attr, err
}

// checkSearch returns nil if user may look up names in dir, as dir's export maps that user.
func (v *View) checkSearch(r *vfs.Request, dir *Object, user vfs.Cred) error {
	// A wrong flavor is no obstacle to LOOKUP either: Cred distrusts its ids.
	if err := dir.Refusal(); err != nil && !errors.Is(err, ErrFlavor) {
		return err
	}
	before := *r.Cred()
	*r.Cred() = dir.Cred(user)
	granted, err := v.guard.fs.Access(r, dir.File, vfs.AccessLookup)
	*r.Cred() = before
	if err == nil && granted == 0 {
		return cluster.EACCES
	}
	return err
}
