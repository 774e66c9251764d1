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
// # Reads
//
// A read first waits until the local replica is recent enough (consistency.go). A read lease
// (readlease.go) or a seal lease (seallease.go) can save the read index. The read then looks up
// the extents, overlays this front-end's dirty data, and loads the bytes through the blob cache
// (read.go). Sequential readers trigger read-ahead (stream.go, readahead.go).
//
// # Changes
//
// Every change is a command of this front-end's session in the volume (package writer). The
// command carries the Origin of its request, so a retransmission gets the stored result on any
// node (replay.go). A large truncation, hole or clone is split into bounded commands
// (truncate.go, range.go).
//
// A write to a strict file stores its blobs and commits them before it returns (write.go). A write
// to a relaxed file is buffered as dirty data (writebuffer.go, dirtytable.go). A flush commits
// that data on Commit, before an operation that must follow it, or when it is old or the buffer
// is full (flush.go).
//
// # Background work
//
// Each mounted volume receives the events of its state machine and notifies the Watchers
// (mount.go, watch.go). It also reports on unlinked files (open.go), frees them and updates access
// times (janitor.go), advances seals (sealer.go), and counts quotas (quota.go).
//
// # Invariants
//
// Discarding dirty data changes the write verifier (mount.verifier), and fails every stable write
// that may have been part of it (System.Write).
//
// An operation of several commands makes all its checks before its first effect (mount.shrink,
// mount.admitClone).
//
// A new writer session makes no change for a client until the front-end has held its serving
// lease since the session opened (mount.leasedSession).
//
// A sealed tree becomes writable only after all seal leases have expired, every live writer has
// recalled its delegations, and a client lease has passed since the last fencing or handoff
// (sealer.unsealStep).
//
// A request for a file in a snapshot never reads or changes the live file's dirty data, opens,
// locks or layouts. System.begin refuses changes, and the other methods check File.Live.
package vfs
