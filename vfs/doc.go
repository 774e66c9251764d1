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
// and the namespace finds names. The fileReader looks up extents, and the blobLoader brings the
// bytes into the cache, once the read has its turn (readqueue.go). The prefetcher reads ahead of sequential readers.
//
// # Changes
//
// The proposer executes every change as a command of this front-end's session in the volume
// (package writer). A call gives the command the Origin of its request, so a retransmission gets
// the stored result on any node (retransmit.go). It also splits a large truncation, hole or clone into
// bounded commands (truncate.go, range.go). The admission first refuses what cannot fit, and a change
// that must fail is handled as a read (refusal.go).
//
// A write is durable and visible on all nodes before it returns, in both consistency classes
// (write.go). The joiner gathers the writes of a stream that wait at the same time, and the
// committer stores their blobs and commits them in one command.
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
// No data of a write outlives its request, so only a recovery changes the write verifier (mount.verifier).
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
// A request for a file in a snapshot never reads or changes the live file's opens,
// locks or layouts. System.begin refuses changes, and the other methods check File.Live.
package vfs
