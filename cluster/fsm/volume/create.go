package volume

import (
	"cmp"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/acl"
)

// The default modes of new objects.
const (
	defaultFileMode = 0o600
	defaultDirMode  = 0o700
	symlinkMode     = 0o777
)

// IsWhiteout reports whether a file is the device with which overlayfs marks a deleted name. It has no
// driver, so Linux lets any user create it.
func IsWhiteout(t cluster.FileType, major, minor uint32) bool {
	return t == cluster.TypeChar && major == 0 && minor == 0
}

// check validates c without reading any state.
func (c *Create) check() cluster.Errno {
	switch {
	case c.Gen == 0 || c.How > Exclusive || c.Type < cluster.TypeRegular || c.Type > cluster.TypeSocket:
		return cluster.EINVAL
	case c.Type != cluster.TypeSymlink:
	case c.Target == "" || strings.IndexByte(c.Target, 0) >= 0:
		return cluster.EINVAL
	case len(c.Target) > cluster.MaxSymlink:
		return cluster.ENAMETOOLONG
	}
	if c.Open != nil && (!c.Open.valid() || c.Open.Kind != StateOpen || c.Type != cluster.TypeRegular) {
		return cluster.EINVAL
	}
	if d := c.Delegation; d != nil && (!d.valid() || d.Kind != StateDelegation || c.Open == nil || d.Client != c.Open.Client || d.Other == c.Open.Other) {
		return cluster.EINVAL
	}
	return cmp.Or(checkSetAttr(&c.Attr), acl.CheckSet(&c.Attr, c.Type))
}

func applyCreate(tx *fsm.Tx, _ *fsm.Envelope, c *Create, dst []byte) ([]byte, cluster.Errno) {
	if errno := c.check(); errno != cluster.OK {
		return dst, errno
	}
	rec, ok := loadRecord(tx)
	if !ok {
		return dst, cluster.ESTALE
	}
	dir, errno := searchDir(tx, c.Dir, &c.Cred, c.Name)
	if errno != cluster.OK {
		return dst, errno
	}
	if e, ok := findDirent(tx, &rec, dir.Ino, c.Name); ok {
		return createExisting(tx, c, &dir, &e.Dirent, dst)
	}
	if !acl.MayAdd(&dir.Attr, &c.Cred, c.Type) {
		return dst, cluster.EACCES
	}
	n, set, errno := c.newInode(tx, &dir)
	if errno != cluster.OK {
		return dst, errno
	}
	if n.Type == cluster.TypeDirectory && dir.Nlink >= maxLinks {
		return dst, cluster.EMLINK
	}
	n.Ino = rec.NextIno
	rec.NextIno++
	errno = insertDirent(tx, &rec, dir.Ino, Dirent{Ino: n.Ino, Gen: n.Gen, Type: n.Type, Name: c.Name})
	if errno != cluster.OK {
		return dst, errno
	}
	storeRecord(tx, &rec)
	n.inheritQuota(tx, &dir)
	storeInode(tx, &n)
	addUsage(tx, 0, 1)
	// Nobody else can have the new file open, so the delegation needs no check and no event.
	delegated := c.Delegation != nil && n.Class.Consistency == cluster.Relaxed
	if delegated {
		putState(tx, n.Ino, c.Delegation)
	}
	if c.Open != nil && !(delegated && c.DelegationOnly) {
		putState(tx, n.Ino, c.Open)
	}
	before := dir.Change
	dir.Entries++
	if n.Type == cluster.TypeDirectory {
		dir.Nlink++
	}
	dir.modify(tx)
	storeInode(tx, &dir)
	return CreateResult{
		Attr:      n.Attr,
		Dir:       cluster.ChangeInfo{Before: before, After: dir.Change},
		Created:   true,
		Set:       set,
		Delegated: delegated,
	}.AppendTo(dst), cluster.OK
}

// createExisting runs Create for a name that exists.
func createExisting(tx *fsm.Tx, c *Create, dir *inode, e *Dirent, dst []byte) ([]byte, cluster.Errno) {
	if c.How == Guarded || c.Type != cluster.TypeRegular {
		return dst, cluster.EEXIST
	}
	n := mustInode(tx, e)
	res := CreateResult{Dir: cluster.ChangeInfo{Before: dir.Change, After: dir.Change}}
	if c.How == Exclusive {
		if n.Type != cluster.TypeRegular || !n.Exclusive || n.Verifier != c.Verifier || c.Level2 && n.UID != c.Owner() {
			return dst, cluster.EEXIST
		}
		// This is a retry of the request that created the file, so it succeeds again.
		if errno := c.open(tx, &n.Attr, true); errno != cluster.OK {
			return dst, errno
		}
		res.Attr, res.Created, res.Set = n.Attr, true, c.Attr.Mask
		return res.AppendTo(dst), cluster.OK
	}
	switch n.Type {
	case cluster.TypeRegular:
	case cluster.TypeDirectory:
		return dst, cluster.EISDIR
	default:
		// When an open reports a symbolic link, Linux looks up the object itself, and opens
		// devices and FIFOs locally.
		return dst, cluster.ESYMLINK
	}
	if errno := c.open(tx, &n.Attr, false); errno != cluster.OK {
		return dst, errno
	}
	if c.Truncates() {
		if !Allowed(&n.Attr, &c.Cred, MayWrite) {
			return dst, cluster.EACCES
		}
		if errno := truncate(tx, &n, 0); errno != cluster.OK {
			return dst, errno
		}
		n.Mode = ClearSetID(n.Mode, !c.Cred.Root(), c.Level2 && !inGroup(&c.Cred, n.GID))
		n.modify(tx)
		storeInode(tx, &n)
		res.Set = cluster.SetSize
	}
	res.Attr = n.Attr
	return res.AppendTo(dst), cluster.OK
}

// Truncates reports whether c empties the file if its name exists.
func (c *Create) Truncates() bool {
	return c.How == Unchecked && c.Type == cluster.TypeRegular && c.Attr.Mask&cluster.SetSize != 0 && c.Attr.Size == 0
}

// Owner returns the user who owns what c creates.
func (c *Create) Owner() uint32 {
	if c.Cred.Root() && c.Attr.Mask&cluster.SetUID != 0 {
		return c.Attr.UID
	}
	return c.Cred.UID
}

// open records c's open of an existing file. made reports that c created the file, so that its
// user may open it regardless of the mode.
func (c *Create) open(tx *fsm.Tx, a *cluster.Attr, made bool) cluster.Errno {
	if c.Open == nil {
		return cluster.OK
	}
	if !made && !mayOpen(a, &c.Cred, c.Open.Access) {
		return cluster.EACCES
	}
	return recordState(tx, a.Ino, c.Open)
}

// mayOpen reports whether cred may open a file for access. Execute permission allows reading,
// because a client must read a file to execute it.
func mayOpen(a *cluster.Attr, cred *cluster.Cred, access uint8) bool {
	if access&ShareRead != 0 && !Allowed(a, cred, MayRead) && !Allowed(a, cred, MayExec) {
		return false
	}
	return access&ShareWrite == 0 || Allowed(a, cred, MayWrite)
}

// newInode returns the inode that c creates in dir, without a number, and the mask of the
// requested attributes that it has set.
func (c *Create) newInode(tx *fsm.Tx, dir *inode) (inode, cluster.SetMask, cluster.Errno) {
	now := tx.Time()
	n := inode{
		Gen:   c.Gen,
		Type:  c.Type,
		Mode:  defaultFileMode,
		Nlink: 1,
		UID:   c.Cred.UID,
		GID:   c.Cred.GID,
		Atime: now,
		Mtime: now,
		Btime: now,
		Class: dir.Class.Inherited(),
	}
	n.touch(tx)
	inherited := dir.Mode&cluster.ModeSetGID != 0
	if inherited {
		n.GID = dir.GID
	}
	set := c.Attr.Mask &^ cluster.SetSize
	switch c.Type {
	case cluster.TypeRegular:
		set = c.Attr.Mask
		if c.How == Exclusive {
			n.Exclusive, n.Verifier = true, c.Verifier
		}
		if set&cluster.SetSize != 0 {
			n.Size = c.Attr.Size
		}
	case cluster.TypeDirectory:
		n.Mode = defaultDirMode
		n.Nlink = 2
		n.Size = dirSize
		n.Parent = dir.Ino
	case cluster.TypeSymlink:
		n.Mode = symlinkMode
		set &^= cluster.SetMode
		n.Target = c.Target
		n.Size = uint64(len(c.Target))
	case cluster.TypeBlock, cluster.TypeChar:
		if !c.Cred.Root() && !(c.Whiteouts && IsWhiteout(c.Type, c.Major, c.Minor)) {
			return inode{}, 0, cluster.EPERM
		}
		n.Major, n.Minor = c.Major, c.Minor
	}
	if set&cluster.SetUID != 0 {
		n.UID = c.Attr.UID
	}
	if set&cluster.SetGID != 0 {
		n.GID = c.Attr.GID
	}
	// The rules of chown apply: only root can choose another owner, or a group that the user is
	// not in. The group inherited from the directory is always allowed.
	if !c.Cred.Root() && (n.UID != c.Cred.UID || !c.Cred.InGroup(n.GID) && !(inherited && n.GID == dir.GID)) {
		return inode{}, 0, cluster.EPERM
	}
	if set&cluster.SetMode != 0 {
		n.Mode = c.Attr.Mode & cluster.ModeMask
	}
	acl.Update(&n.Attr, &c.Cred, &c.Attr)
	acl.Inherit(&n.Attr, &dir.Attr, &c.Attr, n.Exclusive)
	withholds := c.Withholds || acl.IsPOSIX(dir.ACL)
	if withholds && n.Exclusive && set&(cluster.SetMode|cluster.SetACL) == 0 {
		n.withheld = acl.Withheld(&dir.Attr) // NFSv3 and NFSv4.0 send the mode afterwards
	}
	n.Mode = c.setGID(&n, inherited)
	if set&cluster.SetAtime != 0 {
		n.Atime = c.Attr.Atime
	}
	if set&cluster.SetMtime != 0 {
		n.Mtime = c.Attr.Mtime
	}
	return n, set, cluster.OK
}

// setGID returns the mode of the new inode n with the correct set-group-id bit. A directory
// inherits the bit. An executable loses it if its creator is not in the file's group.
func (c *Create) setGID(n *inode, inherited bool) uint32 {
	const program = cluster.ModeSetGID | 0o010
	switch {
	case n.Type == cluster.TypeSymlink:
	case inherited && n.Type == cluster.TypeDirectory:
		return n.Mode | cluster.ModeSetGID
	case n.Mode&program == program && !inGroup(&c.Cred, n.GID):
		return n.Mode &^ cluster.ModeSetGID
	}
	return n.Mode
}
