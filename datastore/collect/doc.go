// Package collect is the garbage collector for blobs. It runs on the leader of a volume's group.
// A Collector performs single steps, and a Schedule decides when they are due. It deletes three
// kinds of copies.
//
// Garbage is a blob that lost its last reference and entered its replica set's delete queue. Its
// copies are deleted after a delay, so that a read that has just looked up the old extents still
// succeeds. The blob then leaves the queue. A member that is down keeps its copy, which becomes
// an orphan.
//
// An orphan is a copy of a blob that was never committed, or that has left the delete queue. The
// collector finds orphans by listing each store.
//
// A moved copy belongs to a live blob, but is on a store that has been replaced in the blob's
// set. The same listing finds it.
//
// A search runs in bursts, so that it ends within hours even for tens of millions of blobs. The rest
// after it is longer by the time that the bursts have saved, unless the volume changes meanwhile.
// So an idle volume costs one batch per Pace.Orphans at most, on average.
//
// # Invariants
//
// A blob is deleted only if no record names it and its writer is fenced, has passed it, or was
// skipped by a recovery. No clock decides this. stepOrphans asks Volume.Deletable at a read
// index that is newer than the store's listing.
//
// A copy of a live blob is deleted only from a non-member of a settled set whose members all
// have their copies (elsewhere), and only if it is still the copy that was listed
// (Stores.DeleteMoved).
package collect
