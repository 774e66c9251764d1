package repair

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A Store describes a disk for planning.
type Store struct {
	ID   cluster.StoreID
	Node cluster.NodeID
	Rack string // may be empty
	Pool string // of its node; a set spans pools if their capacities allow it
	// Up means that the store is reachable.
	Up bool
	// Lost means that its copies no longer count: its disk failed, it or its node was removed,
	// or it has been down for too long.
	Lost bool
	// Excused means that it has been down for too long, but by plan. It counts as lost only in the
	// sets that cannot lose another member.
	Excused bool
	// Draining means that the store must be emptied.
	Draining bool
	// Full means that the store must not receive more data.
	Full     bool
	Capacity uint64 // bytes
	// Disk is the store's disk class, or AnyDisk if that is unknown.
	Disk cluster.DiskClass
	// FileSystem is equal for the stores on one file system, and 0 if it is unknown.
	FileSystem uint64
	// NoRoom means that it refuses the writes of clients. Unless it is Full, it takes repairs.
	NoRoom bool
	// Fill is the percentage of its capacity that is not free.
	Fill uint8
	// Ahead means that it is fuller than most stores of a large cluster; see MarkAhead.
	Ahead bool
	// Readable means that it is lost, but may still answer reads. Its copies are a last resort.
	Readable bool
	// Awaited means that it is lost, but has failed so recently that it may soon return.
	Awaited bool
	// Slow means that it is far slower than its peers. Clients then write to reduced sets without it.
	Slow bool
	// Removed means that an administrator has removed the store or its node.
	Removed bool
	// GivenUp means that it is Removed, and that nobody expects it back.
	GivenUp bool
	// Measured means that Space is known. Otherwise any set fits, unless the store is Full.
	Measured bool
	Space    Space
}

// A Space holds the free bytes of a store, and its watermarks.
type Space struct {
	// Free does not include what the running moves of the volume will take.
	Free uint64
	// Stored is the size of the blobs of all volumes.
	Stored uint64
	// ClientFloor and RepairFloor are the values of Free at which clients and repair must stop.
	ClientFloor, RepairFloor uint64
	// Surplus is the taken space that no set needs, such as the leftovers of moves, or 0 if that is
	// unknown. It is negative while Free and Stored lag behind.
	Surplus int64
}

// needed returns the bytes that the sets of all volumes have on the store.
func (s *Space) needed() uint64 { return uint64(max(0, int64(s.Stored)-s.Surplus)) }

// takes reports whether the store is eligible for new sets. A store that is briefly down is.
func (s *Store) takes() bool { return !s.Lost && !s.Draining }

// A SetState says what may be done with a set.
type SetState uint8

// The states, as in the volume's records.
const (
	Writable SetState = iota
	ReadOnly
	Retired
)

// A Set is a replica set.
type Set struct {
	ID      cluster.ReplicaSetID // 0 for a set that is to be created
	Members []cluster.StoreID
	Copies  uint8 // replicas that the class requires
	// Code is set if the set is erasure-coded. Member i then has shard i+1 of each blob, and
	// Copies is 1.
	Code cluster.Code
	// Disk is the disk class that the members should have.
	Disk  cluster.DiskClass
	Epoch uint32
	State SetState
	// Used means that the set holds blobs.
	Used bool
	// Bytes is the size of its blobs on each member. It is filled in only for balancing.
	Bytes uint64
	// Begun is the target of an earlier leader's move: a non-member that has copies from this
	// epoch. It is 0 if none is known. In a coded set, BegunShard is the shard that it holds.
	Begun      cluster.StoreID
	BegunShard uint8
	// Avoid is the target of the last failed move. Other stores are preferred.
	Avoid cluster.StoreID
	// Blobs is the number of its blobs.
	Blobs uint64
	// Counted means that Blobs and Bytes are exact.
	Counted bool
	// Closed means that the set has reached its size and takes no new blobs, whatever its State.
	Closed bool
}

func (s *Set) has(id cluster.StoreID) bool { return slices.Contains(s.Members, id) }

// copyLen is how many bytes each member has of a blob of n bytes.
func (s *Set) copyLen(n uint32) uint32 {
	if s.Code.IsZero() {
		return n
	}
	return s.Code.ShardLen(n)
}

// shard returns the shard that a member has; 0: copies of whole blobs.
func (s *Set) shard(member cluster.StoreID) uint8 {
	if s.Code.IsZero() {
		return 0
	}
	return uint8(slices.Index(s.Members, member) + 1)
}

// A Reason says why a member is replaced or added. Lower values are more urgent.
type Reason uint8

// The reasons.
const (
	Lost    Reason = iota + 1 // a member is lost
	Widen                     // the set has fewer members than Copies
	Domain                    // members share a rack, node or pool unnecessarily
	Drain                     // a member is draining
	Class                     // a member's disk is not of the set's class
	Balance                   // the stores are unevenly filled
)

// String returns the reason as a word.
func (r Reason) String() string {
	return [...]string{"", "repair", "widen", "domain", "drain", "class", "balance"}[r]
}

// A Move replaces a member of a set, or adds one.
type Move struct {
	Set    Set
	Reason Reason
	From   cluster.StoreID // 0 if a member is added
	To     cluster.StoreID
	// Endangered means that one more failure would lose the set's data, because it lacks a member or depends on one node.
	Endangered bool `json:"-"`
	// AboveMark means that the move may fill its target beyond the clients' watermark.
	AboveMark bool `json:"-"`
	// KeepFree is how many bytes the target must have free after the move.
	KeepFree uint64 `json:"-"`
}

// Rank returns 0 for endangered data, 1 for other data that lacks a member, and 2 for the rest. A
// move interrupts those of a higher rank.
func (m *Move) Rank() int { return rank(m.Reason, m.Endangered) }

const (
	endangeredRank = iota
	lackingRank
	otherRank
)

func rank(reason Reason, endangered bool) int {
	switch {
	case endangered:
		return endangeredRank
	case reason <= Widen:
		return lackingRank
	}
	return otherRank
}

// Members returns the set's members after the move, in order: the new one takes
// the place of the old one.
func (m *Move) Members() []cluster.StoreID {
	members := slices.Clone(m.Set.Members)
	if i := slices.Index(members, m.From); m.From != 0 && i >= 0 {
		members[i] = m.To
		return members
	}
	return append(members, m.To)
}

// A Wait is a set that needs a move which cannot start now.
type Wait struct {
	Set    cluster.ReplicaSetID
	Code   cluster.Code // of the set
	Reason Reason
	From   cluster.StoreID
	Why    string // why the move is blocked; empty if it is only queued
}

// An Input is the state from which NewPlan plans.
type Input struct {
	Sets   []Set
	Stores []Store
	// Codes are the erasure codes that need sets.
	Codes []cluster.Code
	// Disks are the disk classes that need sets, in addition to AnyDisk.
	Disks []cluster.DiskClass
	// Busy lists the moves in progress.
	Busy []Move
	// Pause maps the sets that are backing off after a failed move to the error's text.
	Pause map[cluster.ReplicaSetID]string
	// Balance enables moves that balance the stores, if they are uneven and none is merely away.
	Balance bool
	// Balanced is Plan.Balanced of the previous plan.
	Balanced bool
	// Parallel is the number of concurrent moves. With 0, only the disks limit them.
	Parallel int
	// Minimums are the policies with an explicit MinCopies that need replica sets.
	Minimums []cluster.Replication
	// Seed differs between volumes, so that they choose different stores of a large cluster.
	Seed uint64
	// Bytes is the size of the volume's files. It decides how many of those stores it uses.
	Bytes uint64
	// Occupied lists stores that are busy with the moves of other volumes.
	Occupied []cluster.StoreID
	// Resizes says that blobs can be transferred to closed sets.
	Resizes bool
}

// A Plan lists the next steps.
type Plan struct {
	// Put lists the sets to create or change at once, without copying data.
	Put []Set
	// Moves lists the moves to start, most urgent first. They follow Put, because writers need
	// writable sets in the meantime.
	Moves []Move
	// Waits are the sets that have to wait, the most urgent first.
	Waits []Wait
	// Interrupt lists the sets whose running moves must stop for more urgent ones.
	Interrupt []cluster.ReplicaSetID
	// Balanced means that balancing is enabled, and has no move left for this volume.
	Balanced bool
}
