// Package accesslog keeps a node's log of what clients do to files, for the exports that have the option audit=.
//
// A request turns its event into a JSON line (record.go), unless an earlier line stands for it
// (summary.go), and adds that to a queue (queue.go). One goroutine appends the queue to the log's
// newest file (files.go), and another syncs that file. A change waits until its line has reached
// the kernel, but never does I/O itself, so it can stop waiting for a disk that is slow or hangs.
// After a crash, a marker (marker.go) shows from when records may be missing.
//
// # Searches
//
// The search lists the latest 1,000 records, or those that it finds in 8 s, and prints the --until with which
// to continue. A path below .snapshot/NAME finds the records of that file in the live tree and in all
// snapshots.
//
// A search warns of records that were deleted or lost, of records whose partial paths could match, and of a
// node that was removed or replaced since the period began. A search also warns if its path names no volume,
// has no audited export now, or, in the pool that is asked, leads through a symbolic link.
//
// A search names the directories in which some client has no audit= or only audit=changes. If the option was
// set or raised after the period began, the search says since when it has applied without a break. The audit
// log has the earlier changes. That time is when the change was submitted, and every node applies it before
// the command returns. The search does not know when a rename or a junction brought files under an export, or
// what options a claim's earlier attachments had.
//
// # Rare cases
//
// A node records reads, writes, copies and refusals more often than once an hour if over 100,000 combinations
// of user, client and file are in use.
//
// A deleted file in a snapshot gets a partial path if the node has not recently seen its name, and it is not
// among the snapshot's first 100,000 entries.
//
// Under a write delegation, Linux sets attributes as the user who got the delegation. An audited export
// therefore grants no write delegations, but those that were granted before audit= was set remain until they
// are returned.
//
// Reads never wait for the log. Changes stop waiting too if a write to the log takes half a second, or if the
// writes keep averaging over 10 ms. Changes are then answered before they are recorded, until the disk has
// kept up for 10 s. Records are lost if 8 MiB of them are waiting.
//
// After a crash, or a stop before a gap record could be written, the next start writes a gap without a number,
// from the last synced record on.
//
// # Durability
//
// A change's record is written before the reply and synced within about a second. The record therefore
// survives a crash of the server, but not always a power cut. A retried change can have two records. A crash
// can lose the last 10 ms of reads, and the record of a change that was not acknowledged.
//
// # Further fields
//
// docs/security.md has the main fields of a record. These are the others:
//
//   - snapshot, from_snapshot: The snapshot, for a file below .snapshot. The path is the one that the file had
//     in the snapshot.
//   - inode, from_inode, replaced_inode: The inodes, if known, of the file, of the source of a link or copy,
//     and of the file that a rename has replaced.
//   - type, set, xattr: The type of a file that was created, renamed or removed; the attributes that were set.
package accesslog
