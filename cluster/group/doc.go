// Package group runs one node's member of a Raft group. It connects a cluster.StateMachine to
// hashicorp/raft, and offers Propose, ReadIndex and WaitApplied on every member.
//
// # Proposals
//
// A follower forwards a command to the leader (forward.go), which appends commands in batches
// (batch.go). The leader writes its own log while the followers write theirs; tail.go explains
// why that is safe. Each command carries a CRC32C, which is verified when the entry is stored
// and when it is read. If the outcome is unknown, Propose sends the same bytes again, and the
// state machine ensures that they execute once.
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
package group
