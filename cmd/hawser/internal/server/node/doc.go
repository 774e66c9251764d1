// Package node wires a server together: it creates the components from the configuration, starts
// them, and stops them in the right order.
//
// Start locks the data directory and opens the disks, the peer endpoint and the cluster
// membership. It then starts the data path, the background jobs and the monitor, and last the
// admin socket, the metrics and the web page. The NFS front-end starts once the node is a member
// with writable volumes, and is replaced whenever it is fenced. Close first hands off the
// floating addresses, and closes the Raft groups and the disks last.
//
// # Rare cases
//
// Nothing is reported as slow if only the link between two particular nodes is. Hard disks are compared only
// with hard disks. A disk that delays each request but serves many at once, as a network volume can, may count
// as busy until its load falls.
//
// A restart for the rebuild of a replica counts as a crash, but a graceful stop does not.
//
// A clash of two clients' names is reported only by a node that both machines use, and is not detected if they
// are behind one NAT address.
//
// While a volume has no quorum, Linux waits to retry its refused calls, and a signal can then fail an NFSv4
// call other than a read or write with EINTR. An NFSv3 ACL call beyond the volume's share gets no reply, so its
// program continues only when the client repeats the call, up to a few minutes after the quorum returns. An
// NFSv4.1 or 4.2 client that reconnects gets no callbacks until its waiting requests have ended. It then polls
// for locks, and a delegation that must be recalled is revoked.
//
// # Invariants
//
// These invariants span several layers. For data:
//
//   - Data becomes visible only through CommitExtents, atomically.
//   - A blob is durable on every member of its set when it is committed.
//   - Recoding never leaves a blob less redundant than any file that uses it requires. If a file gains a blob
//     with too little redundancy, as through a clone, the blob is listed until it is rewritten.
//   - No garbage of a recovered volume is collected while another replica may have further changes, nor by a
//     node without its serving lease.
//   - A volume's data is removed only after group 0 irrevocably marks it purged. Its id is never reused, and
//     disks refuse its blobs.
//
// For clients and failover:
//
//   - The record of a plain open is deleted within moments of its CLOSE. If a crash loses that, the file counts
//     as open. Only a recovery makes clients reclaim.
//   - A fenced writer has no effect. A new writer makes no change for a client until its front-end has held the
//     serving lease at some time after the writer opened, and has lost no identity.
//   - The front-ends of two pools never write to one volume at the same time. A move loses no lock unless it is
//     forced.
//   - File handles, inode numbers, fsids and READDIR cookies are permanent and equal on all nodes.
//   - A command or client operation executes exactly once, whichever front-ends retry it. A WRITE that its
//     client repeats as a new request is a new operation.
//   - Only the current leader of group 0 takes an address by force.
//   - A front-end sends no reply without its serving lease, or after losing the identity.
//   - A delegation's holder sees no one else's changes before returning it, because Linux would take them for
//     its own and keep its cache.
//   - A WRITE at a pNFS data server does not commit if, since the layout was granted, the client has sent that
//     range to the mounted node, returned the layout, or lost its last state of the file.
//
// For the features:
//
//   - A tree is sealed only when none of its files is open for writing, and every live writer has finished its
//     operations of several commands.
//   - A directory in a snapshot belongs to the export that enclosed it in that snapshot, and only users who
//     could reach it then can use it.
//   - Only its job changes a standby's files. A switch to a new backup begins with all its updates staged, and
//     always finishes. Until then, nobody reads a changed file, takes a snapshot or promotes the volume.
//   - An imported file has one version of its object, and gets its name only when it is complete. A refresh
//     replaces or removes only files that the import put at that path, and that no client has written or has
//     open for writing.
//   - A lifecycle rule first hides an entry, and removes its files only after a second check, which includes
//     every live writer's unfinished operations. Any interruption before that restores the entry.
package node
