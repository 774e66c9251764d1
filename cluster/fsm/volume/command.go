package volume

import "github.com/hawserfs/hawser/cluster"

// Format creates the volume's root directory. It is the first command of a volume's log, and
// does nothing when repeated.
type Format struct {
	HashKey [16]byte // key of the cookie hash, random
	Class   cluster.Class
	Mode    uint32 // of the root directory
	// OneOrder makes a name's cookie independent of its directory, as on ext4, because programs pair the listings
	// of two directories without sorting them.
	OneOrder bool
	// Traces has the effect of BeginTraces. It is set only below the level of FeatureDropTraces.
	Traces bool
}

// A CreateHow says what Create does with a name that exists.
type CreateHow uint8

// Unchecked opens an existing regular file, and truncates it if a size of 0 is requested.
// Guarded fails with EEXIST. Exclusive succeeds if the file was created with the same verifier
// (RFC 8881 §18.16.3).
const (
	Unchecked CreateHow = iota
	Guarded
	Exclusive
)

// Create makes a file, directory, symbolic link or special file. Owner and
// group are the credential's, or the directory's group where that has the
// set-group-id bit; Attr overrides them where its mask says so.
type Create struct {
	Cred         cluster.Cred
	Dir          cluster.Ino
	Name         string
	Type         cluster.FileType
	How          CreateHow
	Verifier     uint64 // for Exclusive; stored separately from the times
	Attr         cluster.SetAttr
	Gen          uint32 // random; never 0
	Target       string // of a symbolic link
	Major, Minor uint32
	// Open, if not nil, is recorded with the file. An existing file is opened only if its
	// permissions allow Open.Access and no other open conflicts (ESHARE). Otherwise the command
	// changes nothing.
	Open *State
	// Level2 is always set, except in the first release's logs. With it, only the creator can repeat an
	// exclusive create, and a truncation clears set-group-id as in SetAttr.
	Level2 bool
	// Delegation, if not nil, is a write delegation for the client of Open. It is recorded only
	// if the command creates the file and the file is relaxed. With DelegationOnly, it is then
	// recorded instead of Open.
	Delegation     *State
	DelegationOnly bool
	// Whiteouts lets any user create the character device 0:0.
	Whiteouts bool
	// Withholds lets an inherited NFSv4 ACL limit the mode that follows an exclusive create, as a
	// POSIX default ACL always does.
	Withholds bool
}

// A CreateResult is what Create returns.
type CreateResult struct {
	Attr    cluster.Attr
	Dir     cluster.ChangeInfo
	Created bool            // false: the name existed
	Set     cluster.SetMask // the attributes that were set
	// Delegated reports that Create.Delegation was recorded.
	Delegated bool
}

// Link makes a hard link Dir/Name to Ino.
type Link struct {
	Cred cluster.Cred
	Ino  cluster.Ino
	Dir  cluster.Ino
	Name string
}

// A LinkResult is what Link returns.
type LinkResult struct {
	Attr cluster.Attr
	Dir  cluster.ChangeInfo
}

// Remove removes a name: an empty directory, or anything else.
type Remove struct {
	Cred cluster.Cred
	Dir  cluster.Ino
	Name string
	// OnlyDirectory refuses other types with ENOTDIR, and NoDirectory a directory with
	// EISDIR.
	OnlyDirectory, NoDirectory bool
}

// A RemoveResult is what Remove returns.
type RemoveResult struct {
	Dir  cluster.ChangeInfo
	Attr cluster.Attr // the object's attributes after the removal
}

// Rename moves FromDir/FromName to ToDir/ToName, replacing what is there as
// rename(2) does.
type Rename struct {
	Cred     cluster.Cred
	FromDir  cluster.Ino
	FromName string
	ToDir    cluster.Ino
	ToName   string
	// Dated records the arrival of the inode; see arrival.go.
	Dated bool
	// Aside makes ToName an Aside with Machine and Opened, if it is a client's name for this removed file.
	Aside   bool
	Machine string
	Opened  bool
	// Counted lets the Aside count as a link. Without it, only a regular file can have an Aside, and only one.
	Counted bool
}

// A RenameResult is what Rename returns.
type RenameResult struct {
	From, To cluster.ChangeInfo
	Attr     cluster.Attr // attributes of the moved object
	Replaced cluster.Ino  // the replaced inode, or 0
}

// SetAttr changes attributes; a new size truncates or extends. If all checks pass, but a
// truncation to a size other than 0 would free more than MaxPunch records, it fails with ERETRY.
// The caller then frees them with Punch and repeats it.
type SetAttr struct {
	Cred cluster.Cred
	Ino  cluster.Ino
	Attr cluster.SetAttr
	// Open means that the size changes through a file that is open for writing, so write
	// permission is not checked again.
	Open bool
	// Level2 is always set, except in the first release's logs. With it, a change of size or ownership by a
	// user outside the file's group always clears set-group-id, and Open also
	// permits setting the modification time to now together with the size.
	Level2 bool
	// ReportBefore requests AttrResult.Before. CheckCtime fails with ECONFLICT unless
	// the inode has Ctime.
	ReportBefore, CheckCtime bool
	Ctime                    cluster.Time
	// VisibleMode says that the group bits of the new mode are a mask, which also covers the
	// named entries of the ACL. It is ignored if the ACL is set too.
	VisibleMode bool
}

// SetClass changes the class of a directory or regular file. Only the owner and root may do so.
// A file keeps the consistency that it was created with.
type SetClass struct {
	Cred  cluster.Cred
	Ino   cluster.Ino
	Class cluster.Class
	// Only, unless it is zero, selects the fields of Class to set, so that a user's command cannot undo an
	// administrator's. The command then fails with EROFS if the inode is immutable.
	Only ClassFields
}

// An AttrResult is what SetAttr, SetClass, CommitExtents, Punch and Clone return.
type AttrResult struct {
	Attr cluster.Attr
	// More reports that Punch or Clone stopped at its bound. The caller repeats Punch for the
	// range before the offset Done, or continues Clone after the first Done bytes.
	More bool
	Done uint64
	// Before is the state that the command found, if HasBefore is set.
	Before    cluster.Stamp
	HasBefore bool
}

// A NewBlob is a blob that all members of its replica set hold durably.
type NewBlob struct {
	ID    cluster.BlobID
	Set   cluster.ReplicaSetID
	Epoch uint32 // of the replica set when the blob was put
	Len   uint32
	CRC   uint32 // crc32c of the whole
}

// A NewExtent maps [Off, Off+Len) of a file to a blob, or to Bytes.
type NewExtent struct {
	Off     uint64
	Len     uint32
	Blob    cluster.BlobID // 0: the bytes are in Bytes
	BlobOff uint32
	Bytes   []byte
}

// Relocate moves file data into new blobs. Readers see no change, and neither do the size,
// mtime, change attribute or usage. A Move is skipped if the file no longer has the data that it
// describes.
type Relocate struct {
	Blobs []NewBlob // as in CommitExtents
	Moves []Move    // at most MaxMoves
	Done  []Mark    // marks to remove if all Moves of their file succeed
	// Windows is like Done for the marks of windows.
	Windows []WindowDone
}

// A Move replaces [Off, Off+Len) of a file with [NewOff, NewOff+Len) of NewBlob, which is one of
// the command's blobs. The range must lie within one extent that maps it to Blob at BlobOff. If
// Blob is 0, it must instead be exactly one inline extent, whose CRC32C is CRC.
type Move struct {
	Ino     cluster.Ino
	Off     uint64
	Len     uint32
	Blob    cluster.BlobID
	BlobOff uint32
	CRC     uint32
	NewBlob cluster.BlobID
	NewOff  uint32
}

// A Mark names a file with extents that may need packing, and the index of the last command that
// added one.
type Mark struct {
	Ino   cluster.Ino
	Index uint64
}

// A RelocateResult is what Relocate returns: a bitmap of the Moves that succeeded, starting at
// the lowest bit of the first byte.
type RelocateResult struct {
	Moved []byte
}

// Punch makes [Off, Off+Len) a hole without changing the size; or, with
// Extend, makes the file at least Off+Len long (ALLOCATE). It frees at most
// MaxPunch extents, the last ones of the range, and says whether more remain.
type Punch struct {
	Ino        cluster.Ino
	Off, Len   uint64
	Extend     bool
	KillPriv   bool // as in CommitExtents
	KillSetGID bool // as in CommitExtents
	// Reserve makes Extend reserve the holes in the range. It fails with ENOSPC if that
	// raises View.Reserved above Capacity.
	Reserve  bool
	Capacity uint64
	// CountReserved makes reservations count toward MaxPunch.
	CountReserved bool
}

// Clone makes [DstOff, DstOff+Len) of Dst share the data of [SrcOff, SrcOff+Len) of Src. A Len
// of 0 means to the end of Src. It handles a bounded number of records in both files, from the
// start of the range, and reports its progress.
type Clone struct {
	Src, Dst       cluster.Ino
	SrcOff, DstOff uint64
	Len            uint64
	KillPriv       bool // as in CommitExtents
	// Base is the number of bytes that earlier steps of the same operation have cloned. The
	// result's Done includes it.
	Base       uint64
	KillSetGID bool // as in CommitExtents
	// Snapshot, unless it is 0, is the snapshot that Src is read from.
	Snapshot SnapshotID
	// OverQuota lets a later step exceed hard limits, so that a clone that was admitted as
	// a whole does not stop after it has overwritten a part of Dst.
	OverQuota bool
}

// A LockOwner identifies the holder of a byte-range lock across front-ends and their restarts.
// It is a digest of the client's owner string and the lock owner.
type LockOwner [16]byte

// Lock takes a byte-range lock on [Start, End] (inclusive; End 2^64-1 is to
// the end of any file), replacing the owner's own locks there. On a conflict
// the result is ELOCKED with the lock that conflicts.
type Lock struct {
	Ino        cluster.Ino
	Owner      LockOwner
	Client     uint64 // the holder's client id, for ReleaseClient
	Wire       []byte // the owner as LOCK4denied reports it; opaque, at most 1024 bytes
	Start, End uint64
	Exclusive  bool
	State      *State // recorded with the lock, if it is not nil
}

// Unlock releases the owner's locks on [Start, End].
type Unlock struct {
	Ino        cluster.Ino
	Owner      LockOwner
	Start, End uint64
}

// A LockResult is what Lock returns. Conflict is set with ELOCKED only.
type LockResult struct {
	Conflict LockInfo
}

// A LockInfo is a byte-range lock that is held.
type LockInfo struct {
	Ino        cluster.Ino
	Owner      LockOwner
	Writer     cluster.WriterID // the front-end through which it was taken, or 0 if it was restored from a note
	Client     uint64
	Wire       []byte
	Start, End uint64 // inclusive
	Exclusive  bool
}

// ReleaseClient releases a bounded number of the locks and states of Client on Ino, or on all
// files if Ino is 0. Its result reports whether more remain.
type ReleaseClient struct {
	Client uint64
	Ino    cluster.Ino
}

// A ReleaseClientResult is what ReleaseClient returns.
type ReleaseClientResult struct {
	More bool
}

// A StateID is the part of an NFS stateid that names a state (stateid4.other).
type StateID [12]byte

// The kinds of states. Share reservations apply only between opens.
const (
	StateOpen uint8 = iota
	StateLock
	StateCopy
	// StateDelegation is a write delegation. It excludes the recorded opens and the locks of
	// other clients, and any state of theirs prevents it. It denies both reading and writing, so
	// that it is included in the count of denying states, which conflict checks read first.
	StateDelegation
)

// The bits of State.Access and Deny (OPEN4_SHARE_ACCESS_*, _DENY_*).
const (
	ShareRead  uint8 = 1
	ShareWrite uint8 = 2
)

// A State is a replicated open, lock state or write delegation, which outlives its front-end.
type State struct {
	Other        StateID
	Kind         uint8
	Client       uint64
	Access, Deny uint8
	Owner        []byte    // the client's name for the owner; at most 1024 bytes
	Digest       LockOwner // for StateLock, the Owner of its locks
	// Seq is the seqid of an open's stateid, or 0, and Request identifies the request that issued
	// it. The state machine only stores them.
	Seq, Request uint32
}

// PutState records a state of a file, replacing any with the same Other. It fails with ESHARE if
// another state conflicts, with EDELEG if that is a delegation, or with ENOSPC if the file has
// too many states.
type PutState struct {
	Ino   cluster.Ino
	State State
}

// RecallDelegations asks the front-end that granted a file's write delegation to recall it. It
// changes no state, so the waiting front-end repeats it periodically.
type RecallDelegations struct {
	Ino cluster.Ino
}

// A FileStates lists opens of one file.
type FileStates struct {
	Ino    cluster.Ino
	States []State
}

// PutStates records opens that were granted without being recorded. For an unlinked file, it
// also ends the hold of the envelope's writer. It skips files that are gone or ready to be
// reaped.
type PutStates struct {
	Files []FileStates
}

// A StateRef names a state of a file.
type StateRef struct {
	Ino   cluster.Ino
	Other StateID
}

// DropStates deletes states, and ignores those that do not exist.
type DropStates struct {
	Refs []StateRef
}

// ReleaseUnlinked reports that the envelope's writer has none of Inos open, and ends its hold on
// them.
type ReleaseUnlinked struct {
	Inos []cluster.Ino
}

// Reap frees up to Max extents of emptied files, and of unlinked inodes that no live writer holds.
type Reap struct {
	Max uint32
}

// A ReapResult is what Reap returns.
type ReapResult struct {
	Freed uint32 // extents and inodes
	More  bool   // more can be reaped now
}

// PutReplicaSet creates a replica set if ID is 0. Otherwise it changes the set's members or
// state and increments its epoch, provided that Epoch is the current one.
type PutReplicaSet struct {
	Set ReplicaSet
	// Counted makes a new set keep its size from the start.
	Counted bool
}

// A PutReplicaSetResult is what PutReplicaSet returns.
type PutReplicaSetResult struct {
	Set ReplicaSet
}

// PutReplicaSets is PutReplicaSet for up to MaxSetBatch sets, in order. If one is refused, none
// changes.
type PutReplicaSets struct {
	Sets    []ReplicaSet
	Counted bool // as in PutReplicaSet
}

// A SetState says what may be done with a replica set.
type SetState uint8

// The states of a replica set.
const (
	Writable SetState = iota
	ReadOnly
	Retired
)

// A ReplicaSet is an ordered list of stores that hold the copies or shards of blobs.
type ReplicaSet struct {
	ID      cluster.ReplicaSetID
	Members []cluster.StoreID
	Copies  uint8 // the number that the class requests; there may be fewer members
	Epoch   uint32
	State   SetState
	// Code, unless it is zero, is the erasure code of the set's blobs. There is one member per
	// shard, and member i holds shard i+1. It never changes.
	Code cluster.Code
	// Disk is the disk class that the set is for, and never changes. A disk's class can change,
	// so it is up to the leader to keep the members on such disks.
	Disk cluster.DiskClass
	// Closed means that the set gets blobs only through TransferBlobs. It never changes, and
	// commands and their results omit it.
	Closed bool
}

// Collected removes blobs from a replica set's delete queue after its members have deleted them.
type Collected struct {
	Set   cluster.ReplicaSetID
	Blobs []cluster.BlobID
}

// Touch sets the access time of several inodes. It skips those whose access time is not older.
type Touch struct {
	Inos  []cluster.Ino
	Atime cluster.Time
	// Seen, unless it is 0, also skips the inodes that have changed after this log index, because
	// that change may have set the access time.
	Seen uint64
}

// SetXattr sets an extended attribute. With Guarded the attribute must not exist, and with
// Exclusive it must (RFC 8276 §8.4.3: SETXATTR4_CREATE, SETXATTR4_REPLACE).
type SetXattr struct {
	Cred  cluster.Cred
	Ino   cluster.Ino
	Name  string
	Value []byte
	How   CreateHow
}

// RemoveXattr removes an extended attribute.
type RemoveXattr struct {
	Cred cluster.Cred
	Ino  cluster.Ino
	Name string
}

// An XattrResult is what SetXattr and RemoveXattr return.
type XattrResult struct {
	Change cluster.ChangeInfo
	Kept   uint64 // Attr.Kept.Change before the command
}
