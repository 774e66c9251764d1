package mutation

// A Rule is a check or a step on which safety depends. The zero value is no rule.
type Rule uint8

// The rules. Their values are not stored anywhere.
const (
	_ Rule = iota

	// Raft and read leases (cluster/group).
	ClampCommit    // no follower receives a commit index beyond the leader's disk
	ApplyDurable   // no state machine applies an entry that is not on its own disk
	SettleTail     // a former leader acknowledges nothing that is not on its disk
	WaitForDisk    // only commands return before they are on disk
	StopOnLogError // a leader whose log cannot be written accepts no more entries
	LeaseGate      // no entry is exposed before the holders of read leases have it
	LeaseInherit   // a new leader honors the read leases of earlier terms
	LeaseExpires   // a read lease ends after its duration
	StrictReads    // a strict read waits for the entries that were committed before it
	CreateScope    // a read of a directory under a lease waits for the creates in it
	NameScope      // a read of a file under a lease waits for the removals and renames of its names
	UnknownInode   // a read under a lease obtains a read index before it reports that an inode is gone
	SyncLog        // the log is synced before an append counts as stored
	PipelineTerm   // a pipeline sends no commit index of a later term
	AppendReplied  // only a follower's reply counts towards a quorum
	FollowerSyncs  // a follower acknowledges only what is on its disk
	JoinedSyncs    // a follower answers none of the appends that it has joined before their shared sync
	ConfirmLeader  // a leader confirms its term with a quorum before it gives out a read index
	FreshRound     // a read shares only a round that begins after it
	FirstVote      // a member that has just started consults the other voters before it supports a candidate

	// The engine of the state machines (cluster/fsm).
	FencedWriter   // the commands of a fenced writer do not execute
	LaneOnce       // a command that its writer repeats executes once
	OriginOnce     // a request that a client repeats executes once, also through another writer
	JoinedOnce     // … also if it was executed together with others
	RestoreWriters // a replica that installs a snapshot reloads its table of writers

	// Front-ends and failover.
	ServingLease       // a front-end replies only while its node has the serving lease
	TakeoverFences     // a takeover fences the writers of the previous node
	TakeoverKeepsLocks // a takeover leaves the clients' locks in place
	DeletionKeepsLocks // a deleted volume keeps the locks of NFSv3 hosts
	StoredFirst        // a replay looks for its stored result before it does anything else
	RefusalOnce        // a read does not refuse a request of which another copy may have executed
	RefusalCaughtUp    // without a quorum, a possible replay is refused only by a replica that would have its result
	RefusalCurrent     // the read that refuses a change is linearizable
	CloseWitnessed     // a CLOSE is answered before its commit only once a witness has it
	CloseSparesReopen  // a close that is repeated after a crash ends no later open
	JoinedWaits        // a WRITE that has joined others is answered only after their commit

	// Moves of a volume between pools (cluster/member).
	MoveFences            // a move fences the writers of the old pool
	MoveAwaitsLocks       // a move switches only while no client holds a lock
	MoveAwaitsDelegations // and none a delegation

	// A volume's state machine (cluster/fsm/volume).
	OwnBlob        // a commit has blobs of its own writer only
	LowWater       // … that are not below the low-water mark
	BlobOnce       // … that are not committed already
	NotGarbage     // … that are not in the delete queue
	BlobEpoch      // … that were put at the current epoch of their set
	SetWritable    // … which is writable
	NewBlob        // an extent's blob comes with the command
	BlobBounds     // an extent lies within its blob
	CollectFinal   // the delete queue keeps what its writer may still commit
	SetQuiet       // members of a set with blobs change only while it is read-only
	RetireEmpty    // a set with blobs is not retired
	SetEpoch       // a set changes only from its current epoch
	LockConflict   // locks of different owners exclude each other
	ShareConflict  // opens do not conflict with what others deny
	Held           // an unlinked file stays while a writer may have it open
	HeldOver       // … or a client of a recently fenced writer may
	Reaped         // nothing is added to a file that is being reaped
	HeldByState    // an unlinked file stays while a state of it is recorded
	SameBytes      // inline bytes move only if they equal those in the new blob
	SameExtent     // a range moves only if it still maps to the same part of the same blob
	Marked         // a file's mark is removed only if it was not marked again since the scan
	SetCode        // a set's code never changes
	RecodeSame     // a blob's new form has the bytes of the old one
	RecodeFrom     // a blob is recoded from the form that was read
	ConversionEnds // a finished conversion accepts no reports
	SetDisk        // a set's disk class never changes
	Delegated      // a write delegation excludes the write opens and locks of other clients
	InFlightBlobs  // a blob is no orphan while its writer may still commit it
	RecodedBlobs   // the new form of a recoded blob is no orphan
	SnapshotRefs   // an extent that only a snapshot has keeps its blob
	CloneRefs      // a cloned extent keeps its blob

	// Package datastore/segment.
	ReplaceBad      // a copy that can be read is not replaced
	ReplaceAccounts // a replaced copy is accounted as dead
	SyncBlob        // a store syncs a copy before it acknowledges it

	// Package datastore/blob.
	PullRenews // a pull succeeds only if the stored copy has its epoch or a later one

	// Package datastore/placement.
	RebuildVerifies // a shard is rebuilt only from shards that decode to the blob
	PutOnClass      // a blob goes to disks of its class only
	KeepsMinimum    // a lost store does not lower the default of min_copies
	PutEverywhere   // a put succeeds only when every member has its copy

	// Package datastore/collect.
	CollectSettled    // a copy is kept while its store may be becoming a member
	CollectEverywhere // a moved copy is deleted only if all members have theirs
	CollectIntact     // a leftover copy is deleted only if enough members can read theirs

	// Package datastore/repair.
	MembersOnClass // a set's members are on disks of its class
	FillEverything // a new member gets every blob of its set
	CloseSet       // a set is read-only while a new member is filled
	LostAnswered   // a blob is lost only if each disk that should have it has answered or was removed

	// Package datastore/recode.
	RecodeVerifies // the data is verified against the blob's record before it is written
	RecodeUnknown  // a new blob is not finished while its command's outcome is unknown
	RecodePinned   // a blob stays on the disks that one of its files asks for
	RecodeNoWeaker // a blob survives as many losses as each of its files asks for

	// Package datastore/scrub.
	ScrubConfirms  // a suspected fault is confirmed at a read index
	ScrubVerifies  // a fetched copy is verified against the blob's record
	ScrubReadsBack // a repaired copy is read back before it counts as repaired

	numRules
)
