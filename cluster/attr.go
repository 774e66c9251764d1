package cluster

import "slices"

// A FileType is an inode's type.
type FileType uint8

// The file types. The numbers are stored and are never changed.
const (
	TypeRegular FileType = iota + 1
	TypeDirectory
	TypeSymlink
	TypeBlock
	TypeChar
	TypeFIFO
	TypeSocket
)

// Mode bits beyond rwx for owner, group and others (07777 in all).
const (
	ModeSetUID uint32 = 0o4000
	ModeSetGID uint32 = 0o2000
	ModeSticky uint32 = 0o1000
	ModeMask   uint32 = 0o7777
)

// A Time is nanoseconds since 1970 UTC.
type Time int64

// An Attr is an inode's attributes.
type Attr struct {
	Ino    Ino
	Gen    uint32 // generation: random, part of the file handle
	Type   FileType
	Hidden uint16 // links that are in no directory; Nlink includes them only in what clients see
	Mode   uint32 // 07777
	Nlink  uint32
	UID    uint32
	GID    uint32
	Size   uint64 // bytes
	Used   uint64 // bytes written or reserved, one copy counted
	Major  uint32 // device numbers
	Minor  uint32
	Atime  Time
	Mtime  Time
	Ctime  Time
	Btime  Time   // creation
	Change uint64 // Raft index of the last command that touched the inode
	Parent Ino    // a directory's parent; 0 for other types
	Class  Class  // a directory's class, or the one that a file inherited or was converted to
	Seal   uint64 // the seal that marked it, which may have ended; 0 in the results of commands
	ACL    ACL
	Kept   Kept // zero unless the last change was a commit that kept what clients had seen
}

// Kept describes a commit of buffered writes that has kept the ctime which was shown for them. Only releases 0.5 and 0.6 make such commits.
type Kept struct {
	Writer WriterID
	Change uint64 // the change attribute that clients see, or 0 if that follows from Attr.Change
}

// An ACL is an NFSv4 ACL, or a POSIX access ACL and default ACL, in an opaque encoding. The zero value
// means that the mode alone decides access.
type ACL string

// A Consistency says when a write is visible and durable.
type Consistency uint8

// The consistency classes.
const (
	Strict  Consistency = iota // every WRITE is committed before its reply; reads are linearizable
	Relaxed                    // reads of an open file may be served from the local state
)

// String returns "strict" or "relaxed".
func (c Consistency) String() string {
	if c == Relaxed {
		return "relaxed"
	}
	return "strict"
}

// A Class is a directory's policy, inherited by what is created in it.
type Class struct {
	Consistency Consistency
	Copies      uint8 // 1 to 3
	// Code, unless it is zero, is the erasure code for blobs of at least MinCoded bytes. They
	// are encoded when they become cold, or at once if they are Unit.Blob bytes long.
	Code Code
	// Disk is the class of the disks that store the blobs. AnyDisk allows all disks.
	Disk DiskClass
	// Unit is the number of consecutive bytes of a file on one replica set. NoUnit leaves the
	// placement to the server.
	Unit StripeUnit
	// MinCopies is the fewest replicas with which a blob is acknowledged while stores
	// are unavailable, 1 to Copies. 0 means two, or one if Copies is
	// 1 or the cluster has only one store.
	MinCopies uint8
	ReadAhead ReadAhead
	// Remote, unless 0, is where the data of cold files moves.
	Remote RemoteID
	// RemoteAfter is how many seconds a file must be unchanged to be cold. If it is 0, existing
	// data is cold when its file gets the class, and new data after an hour.
	RemoteAfter uint32
	// OldVersions is stored only in the directory that sets it, and is looked up from below. A change
	// therefore reaches the existing files and snapshots of the whole tree.
	OldVersions OldVersions
}

// Inherited returns the class of a new entry in a directory of class c.
func (c Class) Inherited() Class {
	c.OldVersions = InheritedVersions
	return c
}

// A Cred is a caller's credential: the effective user, group and supplementary groups.
type Cred struct {
	UID  uint32
	GID  uint32
	GIDs []uint32
}

// Root reports whether the credential is privileged.
func (c *Cred) Root() bool { return c.UID == 0 }

// InGroup reports whether gid is among the credential's groups.
func (c *Cred) InGroup(gid uint32) bool {
	if c.GID == gid {
		return true
	}
	return slices.Contains(c.GIDs, gid)
}

// A SetMask selects the fields of a SetAttr that apply.
type SetMask uint16

// The bits of a SetMask. SetAtimeNow and SetMtimeNow use the command's time.
const (
	SetMode SetMask = 1 << iota
	SetUID
	SetGID
	SetSize
	SetAtime
	SetMtime
	SetAtimeNow
	SetMtimeNow
	SetACL
	// SetDelegated says that the times come from the holder of a write delegation, which the
	// caller has verified (RFC 9754 §5). Only SetAtime and SetMtime may accompany it.
	SetDelegated
)

// A SetAttr changes the attributes that Mask names.
type SetAttr struct {
	Mask  SetMask
	Mode  uint32
	UID   uint32
	GID   uint32
	Size  uint64
	Atime Time
	Mtime Time
	ACL   ACL
	// Umasked are the permission bits that the umask removed from the Mode of a new
	// object. An inherited ACL can still grant them (RFC 8275 §5).
	Umasked uint32
}

// A ChangeInfo is a directory's change attribute before and after an
// operation, atomically (RFC 8881 §3.3.5, change_info4 with atomic TRUE).
type ChangeInfo struct {
	Before, After uint64
}
