// Package collect is the garbage collector for blobs. It runs on the leader of a volume's group.
// A Collector performs single steps, and a Schedule decides when they are due. It deletes three
// kinds of copies.
//
// Garbage is a blob that lost its last reference and entered its replica set's delete queue. Its
// copies are deleted after a delay, so that a read that has just looked up the old extents still
// succeeds. The blob then leaves the queue. A member that is down keeps its copy, which becomes
// an orphan. That store is searched as soon as it is up again (Schedule.catchUp).
//
// An orphan is a copy of a blob that was never committed, or that has left the delete queue. The
// collector finds orphans by listing each store.
//
// A leftover belongs to a live blob, but is on a store that has been replaced in the blob's set, or
// was the target of an unfinished move. A sweep of that set deletes it soon after the move
// (sweep.go). The search for orphans finds the leftovers that no sweep has deleted.
//
// # Invariants
//
// A blob is deleted only if no record names it and its writer is fenced, has passed it, or was
// skipped by a recovery. No clock decides this. stepOrphans asks Volume.Deletable at a read
// index that is newer than the store's listing.
//
// A copy of a live blob is deleted only from a non-member, if no move can count on the copy and
// the members can do without it. leftover.go has the argument.
package collect
