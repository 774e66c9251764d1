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
// the stored result on any node (replay.go). It also splits a large truncation, hole or clone into
// bounded commands (truncate.go, range.go). The admission first refuses what cannot fit.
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
//
// # Rare cases
//
// Clients can keep showing a junction that was removed from a sealed tree until the tree is unsealed. If the
// directory under a junction has a quota, lifecycle rule or migration, that takes effect again when the
// junction is removed. A rollback is refused if its snapshot has something else at a junction's path.
//
// Linux unmounts a junction after 500 to 1,000 s without use.
//
// If a client has not entered a junction, rm -r --one-file-system can remove the files and the empty
// subdirectories in the inner volume's root, but spares the contents of the other subdirectories.
//
// A seal and an unseal advance a file's ctime and change attribute, because clients cache access rights too.
//
// A reader can see a part of a WRITE that replaces over 16,384 extents. Cutting over 4,096 extents from the
// end of a file is not atomic, unless that empties the file: a crash can leave a hole there until the client
// retries. A clone of that many extents can stop part-way if its source is truncated.
//
// A new directory has no .snapshot until the next snapshot is taken. A client that has looked for it too early
// remembers that it was missing, until the directory is touched.
//
// # Homes
//
// A front-end that reads a blob through its home keeps only what it reads often, in memory. If a home is dead
// or slow, a read waits once for about a second, or longer if the data's source is slow too. The other nodes
// then fetch that home's share of the data again. pNFS sends a client directly to the homes only for a file's
// first 16 GiB. For erasure-coded data on hard disks, it does so only if cache.disk is set.
//
// # Reading ahead across files
//
// Read-ahead across files (siblings.go) starts after about eight uncached files, or after 1% of a large
// directory. It stays within the directory, and loads only files that the user may read. The files ahead of
// one reader are limited to about a sixteenth of cache.data, or 64 MiB if that is less. A reader that stops
// early wastes up to 32 loads. A file that no client then reads keeps its access time, does not count as used
// for a purge rule, and is not in the access log.
//
// A node keeps the order of up to two million files, in about 30 bytes each. It learns a file's directory from
// lookups and listings, so after a failover, read-ahead resumes once a client repeats those.
//
// # Lost closes
//
// A crash can lose the closes in the closeQueue, but a clean stop or a handoff loses none. Such a file counts
// as open for writing until its client unmounts. It holds no lock and does not delay the move of its volume.
// But an open with a deny mode is refused, and removing the file frees no space yet. Linux stalls for 5 s when
// it first reopens the file.
//
// A seal or rule that meets such a file closes it, and logs an event. It does so if the file has at most 1 MiB
// and no lock, and its client has not used the open since the failover, which must be nfs.lease and at least a
// minute ago. A handoff of a floating address does not count as a crash, but any restart does for a client
// that mounts a node's own address.
//
// A node records a close before it replies if the file is larger than 1 MiB, if the client uses NFSv4.0,
// Kerberos, pNFS, a write delegation, locks or a deny mode, or if the cluster has volumes in several pools.
//
// If "hawser locks close" closes a file that is in use, the client opens it again, and its program gets an
// error if the open is no longer allowed. The node that serves the client must be up.
//
// # Gaps in growing files
//
// A READ waits for a gap for up to a second (gaps.go). Near the end of a quota, a WRITE waits for those before
// it for up to 20 s, unless none is committed for 5 s. A sparse file that is being written can look like a
// gap. After a wait in vain, that user's reads or writes in the volume do not wait on that node for a minute.
//
// A reader can still get zeros if a WRITE is over a second late, or if less than 256 KiB or more than 256 MiB are
// missing. A file can keep a hole after ENOSPC or
// a client's crash, if several files reach one quota together, or if its WRITEs stall for 5 s near the end of
// a quota.
//
// With less than 1 MiB left in a quota, a write beyond the end of a file is refused unless the hole before it
// would fit too. That keeps an interrupted download free of holes.
//
// # Read leases
//
// If a node fails while it holds a read lease, the volume's writes wait once, for about 150 ms. If a
// hypervisor hides a pause from a node, the node can return stale results for up to 120 ms, or for 2 s in a
// relaxed READ or a deleted snapshot, or for 3 s in a tree that was unsealed meanwhile.
//
// # Quotas
//
// A file that had hard links in several trees before they got their quotas is charged to only one of those
// trees. An undo of a removal into another quota tree, and a restore below an --each-child quota, can exceed
// the quota. So can a large clone over existing data, if other writers use up the quota meanwhile.
//
// Changing a user's soft limit restarts that user's grace period. Changing the default's soft limit or --grace
// restarts all periods.
//
// The option --existing gives no quota to a subdirectory that is a junction.
//
// # Reading ahead in a file
//
// Adaptive read-ahead grows to 8 MiB for a sequential reader, and loads whole blobs of up to 4 MiB from hard
// disks. If the reader still waits, the window grows up to fourfold, within a quarter of cache.data and half
// of each source's queue.
//
// # Changes that must fail
//
// A change that must fail, such as the creation of an existing name, is handled as a read: the front-end runs
// the command on a snapshot of its replica, and commits nothing (vfs/refusal.go).
package vfs
