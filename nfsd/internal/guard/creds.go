package guard

import (
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// CredsIn returns the credential of user in each export of a volume that allows the caller.
// It ignores the option secure, because quota(1) cannot bind a privileged port, so the result
// must not give access to files. The error is EAGAIN if a pending name lookup may add more.
func (v *View) CredsIn(id vfs.VolumeID, user vfs.Cred) (creds []vfs.Cred, err error) {
	in := v.grantsIn(id)
	for _, g := range append(slices.Collect(maps.Values(in.subdirs)), in.whole) {
		switch {
		case g == nil:
		case g.pending():
			err = cluster.EAGAIN
		case g.refusal == nil || g.onlyPortRefused:
			creds = append(creds, (&Object{grant: g}).Cred(user))
		}
	}
	return creds, err
}
