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
	SyncLog        // the log is synced before an append counts as stored
	PipelineTerm   // a pipeline sends no commit index of a later term

	// The engine of the state machines (cluster/fsm).
	FencedWriter // the commands of a fenced writer do not execute

	// Front-ends and failover.
	ServingLease // a front-end replies only while its node has the serving lease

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

	// Package datastore/segment.
	ReplaceBad      // a copy that can be read is not replaced
	ReplaceAccounts // a replaced copy is accounted as dead

	// Package datastore/blob.
	PullRenews // a pull succeeds only if the stored copy has its epoch or a later one

	// Package datastore/placement.
	RebuildVerifies // a shard is rebuilt only from shards that decode to the blob
	PutOnClass      // a blob goes to disks of its class only

	// Package datastore/collect.
	CollectSettled    // a copy is kept while its store may be becoming a member
	CollectEverywhere // a moved copy is deleted only if all members have theirs

	// Package datastore/repair.
	MembersOnClass // a set's members are on disks of its class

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
