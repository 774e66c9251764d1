// Package segment stores the blobs of one disk. A Store is a directory:
//
//	super          the store's UUID, cluster and segment size
//	seg-XXXXXXXX   fixed-size segments, numbered from 1
//	free-XXXXXXXX  empty segments that are ready for reuse
//	probe          a block that is overwritten to test an idle disk
//	retired        an empty file that keeps a corrupting disk out of service
//	idx/           a Pebble index of the segments, which can be rebuilt
//
// The segments form one log in the order of their numbers, and a segment is written only after
// the previous one is full. A segment has a 4 KiB header, followed by records at multiples of 4
// KiB. A record has a 64-byte header, the crc32c of each 4 KiB of its payload, padding, the
// payload, and padding. The header names the store, segment and offset that it was written for,
// so that a record from the segment's earlier use, or a misdirected write, is not mistaken for
// part of the log.
//
// A blob record stores a blob, and a tombstone record deletes blobs. Concurrent callers each
// reserve a position in the log and write there. One of them then syncs the longest written
// prefix, updates the index and wakes the others (commit.go). The acknowledged records are
// therefore always a prefix of the log, which can be read from header to header.
//
// The index has no write-ahead log. Each of its batches records the log position that it covers,
// and Pebble preserves a prefix of the batches in a crash, so Open replays the log from that
// position (recover.go). A corrupt index is deleted and rebuilt from the whole log (rebuild.go).
// Open also drops the entries of lost segments, and finds the blobs of those that return (lost.go).
// After a Close, it reads neither the unchanged segments nor the entries of blobs (summary.go).
//
// Space is reclaimed, by punching holes or freeing segments, only after an index that no longer
// refers to it is durable (maintain.go). While the disk is too full for that, dead blobs are
// punched but their tombstones stay, so that replay deletes them from the older index again.
// The last blobs of a nearly empty segment are moved, so that it can be freed (compact.go).
//
// A failed sync takes the store out of service, because the kernel may have dropped the pages
// and a second sync would falsely succeed. Its blobs can still be read. Once the disk works again,
// the store is reopened from what is on the disk (reopen.go), unless it is retired (retire.go).
// health.go has these states and their transitions.
// A Salvage reads the segments without an index, for disaster recovery.
//
// A disk that hangs makes the store unresponsive until it works again (watch.go). Callers then get
// EDISK, also those that were already waiting (activity.go). Reads and writes take turns at the disk
// (readqueue.go, staging.go). A lack of inodes makes the store unresponsive too (inodes.go).
//
// A segment is nearly empty once its blobs take at most 1/32 of it. A store moves about 16 MiB of such blobs in
// ten seconds at most. Package scrub keeps its position in a further file of the directory, named scrub.
//
// Only a scrub finds damage within a segment file that has kept its size and its first block. After a Close,
// Open reads that block only if the file's inode has changed.
//
// # Invariants
//
// A blob id is written once, with one content: Put refuses different content under an existing
// key (Store.same). Every 4 KiB has a CRC32C, which is verified on write (gather) and on read
// (Store.readAt, or the receiver of a Section).
package segment
