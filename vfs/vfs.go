package vfs

import "github.com/hawserfs/hawser/cluster"

// The domain types that the file system shares with the cluster.
type (
	Ino        = cluster.Ino
	VolumeID   = cluster.VolumeID
	Attr       = cluster.Attr
	SetAttr    = cluster.SetAttr
	SetMask    = cluster.SetMask
	FileType   = cluster.FileType
	Cred       = cluster.Cred
	Class      = cluster.Class
	ChangeInfo = cluster.ChangeInfo
	Time       = cluster.Time
	Errno      = cluster.Errno
)

// A File is a decoded file handle. The zero File names nothing.
type File struct {
	Volume   VolumeID // ClusterGroup (0): the root that lists the volumes
	Ino      Ino
	Gen      uint32
	Snapshot SnapshotID // 0: the live tree
}

// Root is the directory that lists the volumes. Its Ino is cluster.RootIno.
var Root = File{Volume: cluster.ClusterGroup, Ino: cluster.RootIno}

// MaxHandle is the largest file handle, in bytes.
const MaxHandle = 64

// MaxXattr is the largest value of an extended attribute, in bytes.
const MaxXattr = 64 << 10

// An FSID tells volumes apart for clients (RFC 8881 §5.8.1.9). It is the same on
// every node and never changes.
type FSID struct {
	Major, Minor uint64
}

// A CreateHow says what Create does with a name that exists.
type CreateHow uint8

// The ways to create (RFC 8881 §18.16.3). Exclusive covers EXCLUSIVE4 and EXCLUSIVE4_1.
const (
	Unchecked CreateHow = iota
	Guarded
	Exclusive
)

// CreateArgs says what Create makes.
type CreateArgs struct {
	Type         FileType
	How          CreateHow
	Verifier     uint64
	Attr         SetAttr
	Target       string
	Major, Minor uint32
	// Open, if not nil, is recorded in the same command as the file. For an existing file,
	// Create then fails without effect with EACCES if the permissions do not allow Open.Access,
	// or with ESHARE if another open conflicts. Execute permission allows reading.
	Open *State
	// Delegation, if not nil, asks for a write delegation for the client of Open. It is recorded
	// only with a new, relaxed file, and an FS may ignore it. With DelegationOnly, it is then
	// recorded instead of Open.
	Delegation     *State
	DelegationOnly bool
}

// Created describes the file that Create made or found.
type Created struct {
	File    File
	Attr    Attr
	Dir     ChangeInfo
	Created bool
	Set     SetMask // the requested attributes that were set
	// Delegated reports that CreateArgs.Delegation was recorded.
	Delegated bool
}

// A Dirent is an entry of a directory. Attr is set when ReadDir was asked for it.
type Dirent struct {
	Cookie uint64 // resumes after this entry; > 2 and < 2^63
	Name   string
	File   File
	Type   FileType
	Attr   *Attr
	// MountedOn is the number of the directory that a volume's root covers in
	// Root; for other entries it is File.ID().
	MountedOn Ino
}

// Access rights, as in ACCESS (RFC 8881 §18.1.1).
const (
	AccessRead    uint32 = 0x01
	AccessLookup  uint32 = 0x02
	AccessModify  uint32 = 0x04
	AccessExtend  uint32 = 0x08
	AccessDelete  uint32 = 0x10
	AccessExecute uint32 = 0x20
)

// A Verifier changes whenever written data may have been lost (RFC 8881 §18.32.3). Only the
// verifiers of one volume can be compared.
type Verifier uint64

// Data is the result of Read. Its slices alias caches and must not be modified. Release must be
// called once they have been sent.
type Data struct {
	Bufs [][]byte
	N    int  // bytes in Bufs
	EOF  bool // the read reached the end of the file
	// Holes lists the holes in the range, sorted and not adjacent. Bufs has zeros for them. The
	// slice is valid until Release.
	Holes   []Hole
	Release func() // may be nil
}

// A Hole is a range of a file that has no stored data and reads as zeros.
type Hole struct{ Off, Len uint64 }

// Statfs describes the space and inodes of a volume, for the class of the given file.
type Statfs struct {
	TotalBytes, FreeBytes, AvailBytes uint64 // file data, net of redundancy; AvailBytes is what clients may write
	TotalFiles, FreeFiles, AvailFiles uint64
	UsedBytes                         uint64 // the volume's file data, without redundancy or holes
	OverSoftBytes                     uint64 // the part of AvailBytes that lies beyond a tree's soft limit
}

// A LockOwner identifies the holder of a byte-range lock, across front-ends and their restarts.
type LockOwner [16]byte

// A Lock is a byte-range lock on [Start, End], inclusive.
type Lock struct {
	Owner      LockOwner
	Client     uint64 // the front-end's number for the client
	Wire       []byte // the owner as LOCK4denied shows it
	Start, End uint64
	Exclusive  bool
	// State, if it is not nil, is recorded with the lock in the same command.
	State *State
}

// A SeekWhat says what Seek looks for.
type SeekWhat uint32

// Data or a hole, as in data_content4 (RFC 7862 §15.11).
const (
	SeekData SeekWhat = iota
	SeekHole
)

// A Volume describes one file system.
type Volume struct {
	ID   VolumeID
	Name string
	FSID FSID
}
