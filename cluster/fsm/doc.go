// Package fsm is the engine of Hawser's replicated state machines. A Machine keeps the keys
// in Pebble, applies each command exactly once and atomically, and makes checkpoints. A Core
// defines the commands: package registry for group 0, and package volume for the volumes.
//
// Machine.Apply handles a batch of committed entries in these stages:
//
//  1. It parses a command's Envelope. If the writer's lane (writers.go) or the client's
//     Origin (origin.go) has already executed the command, it returns the stored result.
//     Otherwise it refuses a fenced writer.
//  2. It runs the Core in a Tx. Writes go to an in-memory overlay, and are rolled back if
//     the command fails.
//  3. It commits the overlay to Pebble without a sync, because the Raft log is the
//     write-ahead log. Flush makes the state durable.
//  4. It delivers the commands' events to the listeners.
//
// A Core must be deterministic: no clock, random source, configuration or map order may
// affect a result or a key. Commands carry the times and random numbers that they need.
//
// # Invariants
//
// The applied index, the Raft configuration and the state change in one batch
// (Machine.commit).
//
// A replica stops at an unknown command and never skips it (unknown.go, Options.OnUnknown).
// A malformed command fails with EINVAL on every replica (Tx.Decoded).
//
// The record cache never differs from the database. A commit first invalidates its keys,
// and a read that overlaps a commit is not cached (recordcache.go).
//
// # Adding a command
//
//  1. Take a free number in kinds.go of cluster/fsm/volume or cluster/fsm/registry, and declare a type. Never
//     renumber kinds.
//  2. Write its encoder, its decoder and a handler. The handler must be deterministic and bounded, and store
//     nothing node-specific. The engine rolls back a command that fails. Write inodes, entries, extents and
//     xattrs only through their helpers, which preserve them for snapshots.
//  3. Add a row to that package's table.go, with a Feature of cluster.NewestLevel. Below that level,
//     every proposal of the command fails. To refuse earlier, or to refuse a new field, call Feature.Check. The
//     type volume.row explains a volume's other columns. If the column scope is too narrow, or omits a name
//     that the command changes, reads become stale. The value unscoped is always safe.
//  4. Add the command to the encoding tests, to bounded_test.go and to the new golden set.
//
// To change an existing command, add a kind, a trailing field, or a flag decoded with FailUnknown. Older nodes
// cannot detect a new enumeration value. The table knows only kinds, so the caller sets a new field or flag
// only from the new level on. The level gates what is proposed, sent or written, never how a command is
// applied: old entries must replay unchanged. Once cluster.OldestLevel has reached a feature, delete the
// feature and its checks, but keep setting its flags. Move what only old logs need to a file named replay*.go.
//
// A new kind of record in a volume needs a key prefix. Add an unused byte, such as a small letter other than s,
// to the constants and to knownPrefixes in keys.go, and extend the volume's Check.
//
// # Assumptions about Pebble
//
// These files rely on internals of Pebble. Check each assumption against the source of a new version.
//
//   - datastore/segment/detach.go, pinned.go: An index changes its files only through the methods that these
//     files override. Pebble uses Link, RemoveAll, ReuseForWrite, OpenReadWrite and WriteAt only for
//     checkpoints, ingested or copied tables, recycled logs and its shared cache. Tables end in .sst, and a
//     failed write of a table is retried.
//   - datastore/segment/indexdb.go: FormatNewest is a format that the last release can open after a rollback,
//     and the two thresholds prevent every write stall.
//   - datastore/segment/commit.go, cluster/fsm/machine.go: Without a write-ahead log, a crash keeps a prefix of
//     the batches, and each batch whole.
//   - cluster/fsm/files.go: A file whose name begins with marker. makes a new manifest current.
//   - cluster/fsm/checkpoint.go, scan.go: A checkpoint has exactly what was flushed, and opening it for reading
//     writes only LOCK.
//   - cluster/fsm/corrupt.go, unreadable.go: Which errors count as corruption, and that a read returns such an
//     error after DataCorruption has been called.
//   - cluster/fsm/cache.go: A negative reservation enlarges the block cache.
//   - cluster/fsm/gaps.go, resident.go: An iterator's count of internal steps includes deleted keys.
//   - cluster/background: A failed flush or compaction reaches BackgroundError and is retried. The scheduler
//     whose constructor ends in ForTest differs from the default only by its ticker.
//
// # Pebble's types
//
// No exported type of cluster/fsm or datastore/segment may reach Pebble's database, even through an
// unexported field, because Go would compile Pebble's generic types again in each package that uses the type.
// Extend the interfaces in database.go or indexdb.go instead. "make lint" checks this.
package fsm
