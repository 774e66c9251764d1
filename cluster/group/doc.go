// Package group runs one node's member of a Raft group. It connects a cluster.StateMachine to
// hashicorp/raft, and offers Propose, ReadIndex and WaitApplied on every member.
//
// # Proposals
//
// A follower forwards a command to the leader (forward.go), which admits commands by user (turns.go)
// and appends them in batches (batch.go). The leader writes its own log while the followers write
// theirs; tail.go explains why that is safe. Each command carries a CRC32C, which is verified when the
// entry is stored and when it is read. If the outcome is unknown, Propose sends the same bytes again,
// and the state machine ensures that they execute once.
//
// # Reads
//
// The applied index is the state machine's own. The library's runs ahead of it, and counts
// no-ops and barriers, which the state machine never sees. The leader confirms a read index by
// asking a quorum for its term (readindex.go). Raft.VerifyLeader is not used, because it counts
// replies to heartbeats that were sent before the read began, so a leader that was paused could
// serve stale state. A member with a read lease can skip the round (leaseread.go).
//
// # Log and snapshots
//
// The state machine serves as the snapshot: a lagging member receives one of its checkpoints
// (snapshot.go), and gives up on a sender that stalls (snapshotwatch.go). A compactor removes the
// start of the log (compact.go), within a budget that a node's groups share (budget.go).
//
// # Transport
//
// Raft knows nodes by name. Their addresses are resolved for each connection, so a node may
// move. The leader suppresses appends that carry nothing new, but sends the commit index at once
// to a follower that waits for it (pipeline.go). Appends have their own compact encoding
// (appendstream.go), and those that reach a follower during a sync share its next sync
// (appendserver.go). Idle groups share their heartbeats (quiesce.go). Followers campaign as soon
// as the leader's process exits (fastelection.go).
//
// # Costs and formats
//
// A follower joins the appends that arrive during a sync, up to 512 entries and 4 MiB, and acknowledges them
// after one shared sync. Beside other changes, a commit therefore waits for the sync in progress and its own,
// and sometimes for a third on the leader. Every raft.compare_every, each replica hashes its state at the same
// log index, and the majority's hash wins. A large state is read from a checkpoint, so that it evicts nothing
// from cache.metadata.
//
// The default log has the format of raft-wal v0.4.2, with Hawser's own writer and recovery. It syncs once per
// append. The boltdb log syncs twice, and only its commands have checksums. A file named synced distinguishes a
// torn last write, which is dropped, from lost acknowledged entries. That file is not itself synced, so
// corruption of the last appends during a power cut looks like a torn write.
//
// Under a read lease, a read waits only for entries that could affect its result. Creates, removals, renames,
// writes, locks, closes and changes of attributes affect only their own directories and files, unless a
// directory moves to another parent.
//
// # Invariants
//
// The log is never compacted beyond the state machine's durable state (logStore.removable).
//
// No visible commit index exceeds the leader's durable log (Group.commitIndex, transport.clamp).
// A former leader acknowledges only durable entries (transport.prepareAppend), and does not apply
// a later term's commit index to its own entries (transport.committedIn). A leader uses only
// configurations that are in its log, and its disk lacks at most the last one
// (tailLog.storeConfiguration).
//
// A replica that lost acknowledged entries neither votes nor campaigns until it has caught up,
// even across restarts (catchup.go).
//
// No replica applies an entry that the holder of a valid read lease has not received
// (leaseGate).
//
// # Assumptions about hashicorp/raft
//
// These files rely on internals of the library that its API does not promise. Check each argument against the
// source of a new version.
//
//   - tail.go: The leader stores entries before it replicates them, and uses its commit index only in the
//     places listed there.
//   - retry.go, votes.go: How the library reacts to storage errors, and how it writes the term and the vote.
//   - resync.go: How a follower truncates its log and installs a snapshot.
//   - catchup.go: Stats has the keys term, last_log_term and last_snapshot_term, and AppliedIndex also counts
//     the entries that are not commands.
//   - wentback.go: An append's field Leader is read only if Addr is empty, and each reply has the log's last
//     index.
//   - compact.go: The library needs no snapshots while the log keeps the entry at the durable index.
//   - pipeline.go, appendstream.go, quiesce.go: The replication and heartbeat goroutines, and the first byte of
//     messages. The library takes a follower's match index from the last entry of an accepted request, and does
//     not store or send that entry.
//   - appendserver.go: A follower accepts an append only after it has stored all its entries. A pipeline uses
//     only the term and the success of a reply, and ends at the first refusal.
//   - leaseread.go: Entries are stored before they are sent or acknowledged, and each term begins with a no-op.
//   - future.go: The futures' field ShutdownCh, which is set by reflection.
//
// # Rare cases
//
// If a write to a slow node's node.data takes seconds and a fast voter fails, groups may elect no leader until
// that voter returns.
//
// Before Linux 5.12, and in most containers, the Raft logs cannot use io_uring, and their writes take more CPU
// time.
package group
