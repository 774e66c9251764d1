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
// A search runs in bursts, so that it ends within hours even for tens of millions of blobs. The rest
// after it is longer by the time that the bursts have saved, unless the volume changes meanwhile.
// So an idle volume costs one batch per Pace.Orphans at most, on average. A long search saves its
// position, from which the next leader continues.
//
// A search saves its position after every 256,000 copies, and "hawser jobs" shows it as "orphan search".
//
// An unfinished move keeps its copies for ten minutes, in case it resumes, or for about half a minute on a full
// disk. Such a leftover copy stays for as long as it may be the last good one. If its replica set lacks a disk
// and could not survive another failure, the copy goes only if its own disk is full, repair is stuck, and the
// set's other disks have read their copies.
//
// A write to full disks waits if deleted data of any volume is about to make room for it. That amount is an
// estimate, and a disk gains space in steps of store.segment_size, so a write may wait first and then fail. It
// gets ENOSPC once its file has waited for twice store.free_delay plus a minute without a successful write,
// once garbage collection is stuck for that long, and always if store.free_delay is over five minutes.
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
