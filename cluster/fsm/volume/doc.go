// Package volume is the state machine of one file system: its tree, extents, blobs, replica
// sets, locks and opens. New returns the fsm.Core that applies the commands, a View reads the
// state, and Check verifies it.
//
// table.go lists every command with its handler, and keys.go lists the key spaces. A handler
// validates its command, loads the inodes, changes them and stores them. It changes extents
// through a mapper (extentmap.go), whose ledger (blob.go) updates the blobs' reference counts
// and queues unreferenced blobs for deletion. The helpers that all handlers share enforce seals
// (inode.touch), charge quotas (storeInode) and preserve old versions for snapshots
// (setVersioned). If one of them refuses, the engine rolls back the whole command. Each command
// does a bounded amount of work, so large operations take several.
//
// The files named replay*.go hold the commands and fields that only old logs have.
//
// Permissions and errors follow Linux, in its order. The checks for looking up a name (search
// permission, then existence) precede those for changing it (write permission, the sticky bit,
// then types).
//
// # Invariants
//
// A client's data becomes visible only through CommitExtents, atomically (applyCommit).
//
// A migration gives a file its name, data and permissions in one command. Without Overwrite, it
// replaces and removes only what a migration made and no client has changed (migration.removeOld).
//
// Readers cannot see data move. Relocate applies only to unchanged extents (relocation.find).
// Recode needs the same length and checksum, and a new id that the proposer has made durable on a
// writable set at its current epoch (applyRecode).
//
// A file consists of the extents and reservations of its current epoch. Those of earlier epochs
// keep their blob references, and their inode, until Reap has deleted them (truncate.go).
//
// An open that conflicts with a recorded one is refused (recordState).
//
// An inode's stored permission bits are those that its ACL yields (SetAttr.setPermissions); the
// group bits that clients see also cover its named entries. Its attributes carry the ACL
// everywhere, also in the results of commands (appendAttr).
//
// A record that a snapshot contains enters the history, with its blob reference, in the command
// that replaces it (horizon.preserve). It stays there while a readable snapshot contains it
// (applySweepSnapshot).
//
// A snapshot's reader reads live records before the history (snapshotReader). Its results may be
// used only if the snapshot still exists afterwards (SnapshotView.Err).
//
// A restore replaces nothing (restoreWalk.publish), and its snapshot cannot be deleted while it
// runs (deleteSnapshot).
//
// A junction's directory is empty, and keeps its path (junction.go).
//
// Nothing enters or leaves a removed tree (searchDir), and none of it is deleted while the removal
// can be undone (applyFreeRemoval).
//
// A quota's usage is the sum over its inodes (chargeInode). Create, Link and Rename put an entry
// into its directory's tree, so nothing escapes a count in progress (quotatree.go).
//
// # Where the features are
//
//   - Sealing marks each inode of a tree with the seal's id. A front-end reads sealed inodes locally under a
//     seal lease of 3 s (vfs/sealer.go).
//   - A snapshot records only its id and the next inode number. The first change to a record after that copies
//     it to a history key space, so live reads never meet old versions (version.go). An old extent is an
//     ordinary blob reference, so garbage collection, repair and scrub need no special case.
//   - A restore from a backup stages its updates in the state machine, and then switches to them in bounded
//     commands (mirror.go).
//   - Quotas are charged in the command that stores an inode, which records the id of its quota tree
//     (quotatree.go).
//   - Exports need to know where a file is, but a handle holds no path. A volume with exported subdirectories
//     therefore keeps an index of parents (parents.go).
//   - A junction is a record in group 0 and a pin in the outer volume, which keeps the directory empty and its
//     path unchanged (junction.go, cluster/member/junctions.go).
//   - hawser rm moves an entry into a directory without a name, the trash, which snapshots and backups carry
//     like any other (trash.go).
//   - Secrets are one record in group 0, whose key is encrypted for each node's public key
//     (cluster/member/secrets.go).
//   - Background jobs run in small steps that are safe to repeat, most of them on the volume's leader
//     (internal/runner). A job that needs a cursor keeps it in a job record in the volume. A new leader first
//     rewrites that record, which fences the old leader.
package volume
