package vfs

import "context"

// FS is the file system that front-ends serve. All methods are safe for concurrent use. Errors
// are Errno values or wrap one. Any other error is a failure of the cluster, and should be
// reported as "try again".
//
// Every method checks the Request's credential as POSIX requires, except Read, Write and Commit,
// whose callers must hold the file open or check with Access.
type FS interface {
	HandleFS
	VolumeFS
	AttrFS
	NamespaceFS
	OpenFS
	DataFS
	ExtentFS
	LockFS
	StateFS
	DelegationFS
	CleanupFS
	WatchFS
	XattrFS
	HolderFS
	ImmutableFS
	LateCloseFS
	ParentFS
	QuorumFS
	QuotaFS
	ReferralFS
	ReopenFS
	ReserveFS
	ResultFS
	SlotFS
	Admitter
	LayoutFencer
	Preloader
	Revalidator
	SealFinder
	SnapshotFinder
	StateFinder
	Striper
}

// HandleFS is the part of FS that converts between files and file handles.
type HandleFS interface {
	// AppendHandle appends f's file handle (at most MaxHandle bytes) to dst.
	AppendHandle(dst []byte, f File) []byte
	// ParseHandle decodes a handle, or returns EBADHANDLE if this cluster did not
	// issue it. It does not check that the file exists.
	ParseHandle(handle []byte) (File, error)
}

// VolumeFS is the part of FS that describes volumes.
type VolumeFS interface {
	// Volume returns the volume that contains f; for Root, the pseudo-volume that lists the others.
	Volume(r *Request, f File) (Volume, error)
	// MountedOn returns the number of the directory that f covers, if f is
	// the root of a volume, and its own number otherwise.
	MountedOn(f File) Ino
	// Statfs returns the space of f's volume.
	Statfs(r *Request, f File) (Statfs, error)
}

// AttrFS is the part of FS that reads and sets attributes and checks permissions.
type AttrFS interface {
	// Getattr returns f's attributes, or ESTALE if f no longer exists.
	Getattr(r *Request, f File) (Attr, error)
	// Access returns the subset of want that the credential is granted.
	Access(r *Request, f File, want uint32) (uint32, error)
	// Setattr changes attributes. opened means that the caller has the file open for writing, so
	// a change of size needs no further permission.
	Setattr(r *Request, f File, set SetAttr, opened bool) (Attr, error)
}

// NamespaceFS is the part of FS that reads and changes directories and links.
type NamespaceFS interface {
	// Lookup finds name in dir. A volume's root is found in Root.
	Lookup(r *Request, dir File, name string) (File, Attr, error)
	// LookupParent returns dir's parent, or ENOENT for Root.
	LookupParent(r *Request, dir File) (File, Attr, error)
	// Readlink returns the target of a symbolic link, or EINVAL if f is not one.
	Readlink(r *Request, f File) (string, error)
	// Create makes a file of any type in dir.
	Create(r *Request, dir File, name string, args CreateArgs) (Created, error)
	// Link makes dir/name a hard link to f. It fails with ESTALE if f has no name left.
	Link(r *Request, f, dir File, name string) (Attr, ChangeInfo, error)
	// Remove removes dir/name, a directory only if it is empty.
	Remove(r *Request, dir File, name string) (ChangeInfo, error)
	// Rename moves fromDir/fromName to toDir/toName, replacing what may be replaced.
	Rename(r *Request, fromDir File, fromName string, toDir File, toName string) (from, to ChangeInfo, err error)
	// ReadDir calls fn for each entry after cookie, in cookie order, until fn returns false.
	// Cookie 0 starts at the beginning, and eof reports that no entries remain. Entries include
	// Attr if attrs is set. "." and ".." are not listed.
	ReadDir(r *Request, dir File, cookie uint64, attrs bool, fn func(*Dirent) bool) (eof bool, err error)
}

// OpenFS is the part of FS that counts the references of a front-end to open files.
type OpenFS interface {
	// Open takes a reference that keeps f alive until Close, even if its last name is
	// removed. It returns ESTALE if f no longer exists.
	Open(r *Request, f File) error
	// Close releases the reference of one Open.
	Close(f File)
	// Inherit takes over open files during a handoff, as one Open per element. The previous
	// front-end must keep them open until settled returns nil, because its references
	// may be all that keeps an unlinked file alive. settled may be retried.
	Inherit(files []File) (settled func(context.Context) error)
}

// DataFS is the part of FS that reads and writes file data.
type DataFS interface {
	// Read reads up to n bytes at off. Past the end it returns no data and sets EOF.
	Read(r *Request, f File, off uint64, n int) (Data, error)
	// Prefetch starts reading n bytes at off (0: to the end) into the cache, up to one
	// read-ahead window. It does not wait.
	Prefetch(r *Request, f File, off, n uint64) error
	// Write writes p at off, and returns when it is durable and visible on all nodes. It does not retain p.
	Write(r *Request, f File, off uint64, p []byte) (Verifier, error)
	// Commit checks f and returns the verifier. Every write is durable already.
	Commit(r *Request, f File) (Verifier, error)
}

// ExtentFS is the part of FS that handles holes, allocation and shared ranges.
type ExtentFS interface {
	// Seek returns the offset of the next data or hole at or after off: ENXIO
	// if there is none (RFC 7862 §15.11).
	Seek(r *Request, f File, off uint64, what SeekWhat) (uint64, error)
	// Allocate makes f at least off+n long.
	Allocate(r *Request, f File, off, n uint64) error
	// Deallocate makes [off, off+n) a hole; the size stays.
	Deallocate(r *Request, f File, off, n uint64) error
	// Clone makes n bytes (0: all to the end) of dst share src's data.
	Clone(r *Request, src File, srcOff uint64, dst File, dstOff, n uint64) error
}

// LockFS is the part of FS that manages cluster-wide byte-range locks.
type LockFS interface {
	// Lock takes a lock. On a conflict it returns ELOCKED and the conflicting lock.
	Lock(r *Request, f File, l Lock) (conflict *Lock, err error)
	// Unlock releases the owner's locks in l's range.
	Unlock(r *Request, f File, l Lock) error
	// TestLock returns a lock that conflicts with l, or nil.
	TestLock(r *Request, f File, l Lock) (conflict *Lock, err error)
	// Locks returns a client's locks on f, ordered by offset.
	Locks(r *Request, f File, client uint64) ([]Lock, error)
}

// StateFS is the part of FS that stores replicated client state, such as opens and share reservations.
type StateFS interface {
	// PutState records a state of f, replacing the one with the same Other. It changes
	// nothing and returns ESHARE if another state conflicts, or EDELEG if f is delegated
	// to another client. Such a delegation also makes Lock fail.
	PutState(r *Request, f File, s State) error
	// DropState deletes a state if it exists. It is synchronous if wait is set or f is
	// unlinked; otherwise the deletion is batched within 100 ms.
	DropState(r *Request, f File, other StateID, wait bool) error
	// States returns the states of f, by Other.
	States(r *Request, f File) ([]State, error)
	// ClientStates calls fn for each state of a client in every volume, ordered by volume, file
	// and Other, until fn returns false. It serves failover and TEST_STATEID (RFC 8881 §18.48),
	// which names no file.
	ClientStates(r *Request, client uint64, fn func(f File, s State) bool) error
	// Denied returns ELOCKED if a state of f other than self denies the access; see
	// State.Denies. It serves READ and WRITE with a special stateid or an unreplicated open (RFC
	// 8881 §9.1.2). It reads the local replica, and is very cheap while no open in the volume
	// has a deny mode.
	Denied(r *Request, f File, self StateID, access uint32) error
}

// DelegationFS is the part of FS that finds and recalls write delegations across the cluster.
type DelegationFS interface {
	// Delegated reports whether another client holds a write delegation of f, according to
	// this node's applied state. It is cheap while the volume has no delegations.
	Delegated(r *Request, f File, client uint64) (bool, error)
	// Delegating is a cheap check for whether f's volume may have write delegations.
	// If it returns false, callers can skip Delegated.
	Delegating(f File) bool
	// RecallDelegations calls DelegationWatcher.Recalled on the front-ends, so that they
	// recall their write delegations of f.
	RecallDelegations(r *Request, f File) error
}

// CleanupFS is the part of FS that releases the state of clients and sessions that have ended.
type CleanupFS interface {
	// ReleaseClient drops all locks and states of a client in every volume, whichever front-end
	// created them.
	ReleaseClient(ctx context.Context, client uint64) error
	// DropSessions forgets the results stored for sessions that are gone.
	DropSessions(ctx context.Context, sessions [][16]byte) error
}

// WatchFS is the part of FS that notifies front-ends of file system events.
type WatchFS interface {
	// Watch registers w until cancel is called. cancel waits for calls in progress.
	Watch(w Watcher) (cancel func())
}

// XattrFS is the part of FS that manages extended attributes.
type XattrFS interface {
	// Getxattr, Setxattr, Removexattr and Listxattr handle extended attributes
	// of the user namespace, without its prefix (RFC 8276).
	Getxattr(r *Request, f File, name string) ([]byte, error)
	Setxattr(r *Request, f File, name string, value []byte, how CreateHow) (ChangeInfo, error)
	Removexattr(r *Request, f File, name string) (ChangeInfo, error)
	Listxattr(r *Request, f File) ([]string, error)
}
