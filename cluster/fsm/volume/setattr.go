package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/acl"
)

// allSet has every bit of a SetMask that selects an attribute.
const allSet = cluster.SetMode | cluster.SetUID | cluster.SetGID | cluster.SetSize |
	cluster.SetAtime | cluster.SetMtime | cluster.SetAtimeNow | cluster.SetMtimeNow | cluster.SetACL

// checkSetAttr validates the parts of s that do not depend on the object.
func checkSetAttr(s *cluster.SetAttr) cluster.Errno {
	const (
		atimes = cluster.SetAtime | cluster.SetAtimeNow
		mtimes = cluster.SetMtime | cluster.SetMtimeNow
	)
	switch {
	case s.Mask&^allSet != 0 || s.Mask&atimes == atimes || s.Mask&mtimes == mtimes:
		return cluster.EINVAL
	case s.Mask&cluster.SetSize != 0 && s.Size > cluster.MaxFileSize:
		return cluster.EFBIG
	}
	return cluster.OK
}

func applySetAttr(tx *fsm.Tx, _ *fsm.Envelope, c *SetAttr, dst []byte) ([]byte, cluster.Errno) {
	if c.Attr.Mask&cluster.SetDelegated != 0 {
		return applyDelegatedTimes(tx, c, dst)
	}
	if errno := checkSetAttr(&c.Attr); errno != cluster.OK {
		return dst, errno
	}
	n, ok := loadInode(tx, c.Ino)
	if !ok {
		return dst, cluster.ESTALE
	}
	if c.CheckCtime && n.Ctime != c.Ctime {
		return dst, cluster.ECONFLICT
	}
	res := AttrResult{Attr: n.Attr, Before: n.Stamp(), HasBefore: c.ReportBefore}
	if c.Attr.Mask == 0 {
		return res.AppendTo(dst), cluster.OK
	}
	if errno := c.allowed(&n.Attr); errno != cluster.OK {
		return dst, errno
	}
	if c.Attr.Mask&cluster.SetSize != 0 && c.Attr.Size > 0 && n.truncatesTooMuch(tx, c.Attr.Size) {
		return dst, cluster.ERETRY // the front-end frees the records with Punch
	}
	if errno := c.apply(tx, &n); errno != cluster.OK {
		return dst, errno
	}
	storeInode(tx, &n)
	emitPermissions(tx, &res.Attr, &n.Attr)
	res.Attr = n.Attr
	return res.AppendTo(dst), cluster.OK
}

// Check returns the error with which c is refused for an object with attributes a, or OK.
func (c *SetAttr) Check(a *cluster.Attr) cluster.Errno {
	if errno := checkSetAttr(&c.Attr); errno != cluster.OK {
		return errno
	}
	return c.allowed(a)
}

// allowed checks types and permissions, in the order of Linux.
func (c *SetAttr) allowed(a *cluster.Attr) cluster.Errno {
	set, cred := &c.Attr, &c.Cred
	if set.Mask&cluster.SetSize != 0 {
		switch {
		case a.Type == cluster.TypeDirectory:
			return cluster.EISDIR
		case a.Type != cluster.TypeRegular:
			return cluster.EINVAL
		case !c.Open && !Allowed(a, cred, MayWrite):
			return cluster.EACCES
		}
	}
	if errno := acl.CheckSet(set, a.Type); errno != cluster.OK {
		return errno
	}
	if cred.Root() {
		return cluster.OK
	}
	owner := cred.UID == a.UID
	if set.Mask&cluster.SetUID != 0 && !(owner && set.UID == a.UID) {
		return cluster.EPERM
	}
	if set.Mask&cluster.SetGID != 0 && !(owner && (set.GID == a.GID || cred.InGroup(set.GID))) {
		return cluster.EPERM
	}
	if !acl.MaySet(a, cred, set) {
		return cluster.EPERM
	}
	touch := cluster.SetAtimeNow | cluster.SetMtimeNow
	if c.Level2 && c.Open && set.Mask&cluster.SetSize != 0 {
		touch = cluster.SetAtimeNow // ftruncate(2) sets the size and the modification time
	}
	if set.Mask&touch != 0 && !acl.Allows(a, cred, acl.WriteAttributes) && !Allowed(a, cred, MayWrite) {
		return cluster.EACCES
	}
	return cluster.OK
}

// apply changes n. The caller has checked the permissions.
func (c *SetAttr) apply(tx *fsm.Tx, n *inode) cluster.Errno {
	set, cred := &c.Attr, &c.Cred
	resized := false
	outsider := c.Level2 && set.Mask&cluster.SetMode == 0 && !inGroup(cred, n.GID)
	if set.Mask&cluster.SetSize != 0 {
		resized = set.Size != n.Size
		n.forgetSource()
		if errno := truncate(tx, n, set.Size); errno != cluster.OK {
			return errno
		}
	}
	if set.Mask&cluster.SetUID != 0 {
		n.UID = set.UID
	}
	if set.Mask&cluster.SetGID != 0 {
		n.GID = set.GID
	}
	limited := c.completeCreate(n)
	limited.setPermissions(&n.Attr)
	n.Mode = c.killed(n, outsider)
	now := tx.Time()
	if resized || set.Mask&cluster.SetMtimeNow != 0 {
		n.Mtime = now
	}
	if set.Mask&cluster.SetMtime != 0 {
		n.Mtime = set.Mtime
	}
	if set.Mask&cluster.SetAtimeNow != 0 {
		n.Atime = now
	}
	if set.Mask&cluster.SetAtime != 0 {
		n.Atime = set.Atime
	}
	n.touch(tx)
	return cluster.OK
}

// completeCreate returns c without the permission bits that n's exclusive create has withheld.
// Only the first change of n's permissions is part of that create.
func (c *SetAttr) completeCreate(n *inode) *SetAttr {
	if n.withheld == 0 || c.Attr.Mask&(cluster.SetMode|cluster.SetACL) == 0 {
		return c
	}
	limited := *c
	if c.Attr.Mask&cluster.SetACL == 0 {
		limited.Attr.Mode &^= uint32(n.withheld)
	}
	n.withheld = 0
	return &limited
}

// setPermissions changes the mode and the ACL.
func (c *SetAttr) setPermissions(a *cluster.Attr) {
	set := &c.Attr
	if set.Mask&cluster.SetMode != 0 {
		mode := set.Mode & cluster.ModeMask
		if !inGroup(&c.Cred, a.GID) {
			mode &^= cluster.ModeSetGID
		}
		if c.VisibleMode && set.Mask&cluster.SetACL == 0 {
			acl.Chmod(a, mode)
			return
		}
		a.Mode = mode
	}
	acl.Update(a, &c.Cred, set)
}

// killed returns n's mode without the set-ID bits that a change of owner or size clears. A mode
// that root sets together with the owner is kept. outsider reports that the user was not in the
// file's group before the change.
func (c *SetAttr) killed(n *inode, outsider bool) uint32 {
	mask := c.Attr.Mask
	switch {
	case n.Type == cluster.TypeDirectory:
	case mask&(cluster.SetUID|cluster.SetGID) != 0:
		if mask&cluster.SetMode == 0 || !c.Cred.Root() {
			return ClearSetID(n.Mode, true, outsider)
		}
	case mask&cluster.SetSize != 0 && mask&cluster.SetMode == 0 && !c.Cred.Root():
		return ClearSetID(n.Mode, true, outsider)
	}
	return n.Mode
}

func applySetClass(tx *fsm.Tx, _ *fsm.Envelope, c *SetClass, dst []byte) ([]byte, cluster.Errno) {
	if c.Only != 0 {
		if errno := c.complete(tx); errno != cluster.OK {
			return dst, errno
		}
	}
	if !validClass(c.Class) {
		return dst, cluster.EINVAL
	}
	n, ok := loadInode(tx, c.Ino)
	switch {
	case !ok:
		return dst, cluster.ESTALE
	case n.Type != cluster.TypeDirectory && n.Type != cluster.TypeRegular:
		return dst, cluster.ENOTDIR
	case !Owner(&n.Attr, &c.Cred):
		return dst, cluster.EPERM
	}
	if !wantSets(tx, c.Class) {
		return dst, cluster.ENOSPC
	}
	if n.Type == cluster.TypeRegular {
		// Clients cannot see placement, so the change attribute stays.
		class := c.Class
		class.Consistency = n.Class.Consistency
		n.setFileClass(tx, class)
		storeInode(tx, &n)
		return AttrResult{Attr: n.Attr}.AppendTo(dst), cluster.OK
	}
	before := n.Attr
	n.Class = c.Class
	emitPermissions(tx, &before, &n.Attr)
	if !sealState(tx, n.Seal).Active() && !isMirror(tx) { // a read-only tree can still be converted
		n.touch(tx)
	}
	storeInode(tx, &n)
	return AttrResult{Attr: n.Attr}.AppendTo(dst), cluster.OK
}

// applyTouch sets access times. It keeps ctime and the change attribute, so that clients keep
// their caches.
func applyTouch(tx *fsm.Tx, _ *fsm.Envelope, c *Touch, dst []byte) ([]byte, cluster.Errno) {
	for _, ino := range c.Inos {
		n, ok := loadInode(tx, ino)
		overtaken := c.Seen != 0 && n.Change > c.Seen
		if !ok || overtaken || n.Atime >= c.Atime || sealState(tx, n.Seal).Active() || isMirror(tx) {
			continue
		}
		n.Atime = c.Atime
		storeInode(tx, &n)
	}
	return dst, cluster.OK
}
