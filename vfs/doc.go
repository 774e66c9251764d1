// Package vfs is the file system that front-ends serve. It declares the FS interface, and System
// implements it over the volumes' Raft groups and the datastore.
//
// # Requests
//
// A front-end creates one Request for each compound operation and passes it to every call. The
// Request keeps a read index for each volume that it uses, and the attributes that its last
// command returned. A compound therefore sees its own effects, and normally needs only one read
// index, however many operations it has.
//
// # The parts of a mount
//
// System has one mount for each volume (mount.go). A mount only builds and connects the parts
// below, and the methods of System combine them into operations. Each part owns its state and
// locks, and has a field for each part that it uses. All share an env, which never changes.
//
// # Reads
//
// The replica waits until this node's copy of the volume is recent enough for a request; a
// ReadLease or the sealLease can save the read index. The inodeReader then returns attributes,
// and the namespace finds names. The fileReader looks up extents and overlays this front-end's
// dirty data, and the blobLoader brings the bytes into the cache, once the read has its turn
// (readqueue.go). The prefetcher reads ahead of sequential readers.
//
// # Changes
//
// The proposer executes every change as a command of this front-end's session in the volume
// (package writer). A call gives the command the Origin of its request, so a retransmission gets
// the stored result on any node (replay.go). It also splits a large truncation, hole or clone into
// bounded commands (truncate.go, range.go). The admission first refuses what cannot fit.
//
// A write to a strict file stores its blobs and commits them before it returns (write.go). The
// writeBuffer keeps a write to a relaxed file in the dirtyTable. It passes that data to the
// committer on Commit, before an operation that must follow it, or when it is old or the buffer
// is full (flush.go). The commit keeps the times and the change attribute that the writes were shown
// with (dirtystamp.go).
//
// # Background work
//
// The mount receives the events of its state machine and wakes the parts that they concern. The
// notifier calls the Watchers. The unlinkReporter reports which unlinked files are in the
// openTable, and the reaper frees the others. The closeQueue and the dropQueue delete states in
// batches, the touchSet updates access times, the sealer advances seals, and the quotaWorker counts usage.
//
// # Invariants
//
// Discarding dirty data changes the write verifier (writeBuffer.verifier), and fails or repeats every
// stable write that may have been part of it (call.writeBuffered).
//
// Dirty data is never committed over another writer's later change of the same bytes (overtaken.go).
//
// An operation of several commands makes all its checks before its first effect (call.shrink,
// admission.clone).
//
// A new writer session makes no change for a client until the front-end has held its serving
// lease since the session opened (proposer.leasedSession).
//
// A sealed tree becomes writable only after all seal leases have expired, every live writer has
// recalled its delegations, and a client lease has passed since the last fencing or handoff
// (sealer.unsealStep).
//
// A request for a file in a snapshot never reads or changes the live file's dirty data, opens,
// locks or layouts. System.begin refuses changes, and the other methods check File.Live.
package vfs
