package lifecycle

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const nobody = 65534

// mayReplace reports whether the directory's sticky bit lets the owner of newer remove older.
func (d *directory) mayReplace(newer, older *unit) bool {
	return d.attr.Mode&cluster.ModeSticky == 0 || newer.owner == older.owner || volume.Owner(&d.attr, &cluster.Cred{UID: newer.owner})
}

// reader returns the user on whose behalf the unit at root is copied. The owner of a file
// with several links may not be the user who linked it into the directory.
func (d *directory) reader(root *cluster.Attr) cluster.Cred {
	switch {
	case root.Type == cluster.TypeDirectory || root.Nlink == 1:
		return cluster.Cred{UID: root.UID, GID: root.GID}
	case d.attr.Mode&0o022 != 0:
		return cluster.Cred{UID: nobody, GID: d.attr.GID}
	}
	return cluster.Cred{UID: d.attr.UID, GID: d.attr.GID}
}

// mayRead reports whether cred can read what a copy takes from a, or could grant itself that.
func mayRead(a *cluster.Attr, cred *cluster.Cred) bool {
	switch {
	case volume.Owner(a, cred):
		return true
	case a.Type == cluster.TypeDirectory:
		return volume.Allowed(a, cred, volume.MayRead|volume.MayExec)
	}
	return a.Type != cluster.TypeRegular || volume.Allowed(a, cred, volume.MayRead)
}
