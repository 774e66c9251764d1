package guard

import (
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// CredsIn returns the credential of user in each export of a volume that allows the caller.
// The error is EAGAIN if a pending name lookup may add more, or else EPERM if a privileged
// port would.
func (v *View) CredsIn(id vfs.VolumeID, user vfs.Cred) (creds []vfs.Cred, err error) {
	in := v.grantsIn(id)
	for _, g := range append(slices.Collect(maps.Values(in.subdirs)), in.whole) {
		switch {
		case g == nil:
		case g.pending():
			err = cluster.EAGAIN
		case g.onlyPortRefused && err == nil:
			err = cluster.EPERM
		case g.refusal == nil:
			creds = append(creds, (&Object{grant: g}).Cred(user))
		}
	}
	return creds, err
}
