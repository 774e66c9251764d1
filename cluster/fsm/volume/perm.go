package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/acl"
)

// The permissions for Allowed. They equal the mode bits of one class of users.
const (
	MayExec  uint32 = 1 // execute a file, search a directory
	MayWrite uint32 = 2
	MayRead  uint32 = 4
)

// Allowed reports whether cred has all the permissions in want for an object, according to its
// ACL or else its mode. Only the owner bits apply to the owner, and only the group bits to a
// member of the group. Root may do everything except execute a file that has no execute bit.
func Allowed(a *cluster.Attr, cred *cluster.Cred, want uint32) bool {
	if cred.Root() {
		return want&MayExec == 0 || a.Type == cluster.TypeDirectory || a.Mode&0o111 != 0
	}
	bits := a.Mode
	switch {
	case a.ACL != "":
		bits = acl.Bits(a, cred)
	case cred.UID == a.UID:
		bits >>= 6
	case cred.InGroup(a.GID):
		bits >>= 3
	}
	return want&^bits == 0
}

// Permissions are the attributes that decide who can use an object or its old versions. Only a directory has
// a Parent and OldVersions.
type Permissions struct {
	UID, GID, Mode uint32
	ACL            cluster.ACL
	Parent         cluster.Ino
	OldVersions    cluster.OldVersions
}

// PermissionsOf returns the Permissions among the attributes a.
func PermissionsOf(a *cluster.Attr) Permissions {
	return Permissions{a.UID, a.GID, a.Mode, a.ACL, a.Parent, a.Class.OldVersions}
}

// EventPermissions reports that an inode has got other Permissions, or is in another directory.
type EventPermissions struct{ Ino cluster.Ino }

// emitPermissions emits EventPermissions if a change of an existing inode affects its Permissions.
func emitPermissions(tx *fsm.Tx, before, after *cluster.Attr) {
	if before.Ino != 0 && PermissionsOf(before) != PermissionsOf(after) {
		tx.Publish(EventPermissions{Ino: before.Ino})
	}
}

// Owner reports whether cred is the object's owner or root.
func Owner(a *cluster.Attr, cred *cluster.Cred) bool {
	return cred.Root() || cred.UID == a.UID
}

// Removable checks whether cred may remove victim from dir. It returns EACCES if the modes or
// ACLs forbid that, and EPERM if dir is sticky and cred owns neither dir nor victim.
func Removable(dir, victim *cluster.Attr, cred *cluster.Cred) cluster.Errno {
	if !acl.MayRemove(dir, victim, cred) {
		return cluster.EACCES
	}
	if dir.Mode&cluster.ModeSticky != 0 && !Owner(victim, cred) && !Owner(dir, cred) {
		return cluster.EPERM
	}
	return cluster.OK
}

// inGroup reports whether cred may give a file of group gid the set-group-id
// bit.
func inGroup(cred *cluster.Cred, gid uint32) bool { return cred.Root() || cred.InGroup(gid) }

// KillPriv clears the mode bits that a change of content or owner must remove: set-user-id, and
// set-group-id if the group may execute the file. Without that permission, set-group-id grants
// no privilege.
func KillPriv(mode uint32) uint32 {
	mode &^= cluster.ModeSetUID
	if mode&0o010 != 0 {
		mode &^= cluster.ModeSetGID
	}
	return mode
}

// ClearSetID returns mode as a command with the given KillPriv and KillSetGID leaves it.
func ClearSetID(mode uint32, killPriv, killSetGID bool) uint32 {
	if killPriv {
		mode = KillPriv(mode)
	}
	if killSetGID {
		mode &^= cluster.ModeSetGID
	}
	return mode
}
