// Package vfs is the file system as front-ends see it. It declares the FS
// interface, its types and its errors, and implements it over the cluster's
// state machines and the datastore.
//
// A front-end makes one Request per compound operation and passes it to each
// call. The Request remembers what has been agreed on its behalf: one read
// index for each volume that it touches, and the attributes that its own
// changes left behind, so that a compound sees its own effects and pays for
// one round of agreement, however many operations it has.
package vfs

import (
	"github.com/hawserfs/hawser/cluster"
)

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
	// Open, if it is not nil, is recorded with the file in the same command. A
	// file that exists is then opened only if its mode allows Open.Access
	// (EACCES; who may execute it may read it) and no open there conflicts
	// (ESHARE): otherwise nothing changes.
	Open *State
}

// Created is what Create made, or found.
type Created struct {
	File    File
	Attr    Attr
	Dir     ChangeInfo
	Created bool
	Set     SetMask // which of the asked attributes were set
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

// A Stability says how durable a write is asked to be, or was made.
// The numbers are stable_how4's (RFC 8881 §18.32.1).
type Stability uint32

// The stabilities.
const (
	Unstable Stability = iota
	DataSync
	FileSync
)

// A Verifier tells a client whether unstable data may have been lost (RFC
// 8881 §18.32.3): it changes whenever it may.
type Verifier uint64

// Data is what Read returned: slices that alias caches. Release must be called
// once they have been sent; they must not be changed.
type Data struct {
	Bufs [][]byte
	N    int  // bytes in Bufs
	EOF  bool // the read reached the end of the file
	// Holes are the holes that were read, in order and apart; in Bufs they are
	// zeros. They are good until Release.
	Holes   []Hole
	Release func() // may be nil
}

// A Hole is a run of bytes of a file that nothing is stored of: they read as zeros.
type Hole struct{ Off, Len uint64 }

// Statfs is the space and inodes of a volume, for the class of the directory asked.
type Statfs struct {
	TotalBytes, FreeBytes, AvailBytes uint64 // of files: copies are divided out. Available is what clients may write
	TotalFiles, FreeFiles, AvailFiles uint64
	UsedBytes                         uint64 // by the volume's files: one copy, holes not
	OverSoftBytes                     uint64 // the part of AvailBytes that lies beyond a tree's soft limit
}

// A LockOwner names who holds a byte-range lock, across front-ends and their restarts.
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
