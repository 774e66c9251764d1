// Package member manages a node's participation in the cluster. [Node] delegates to components
// that each own their state, in files named for them:
//
//   - membership: joining, node and store records, and the groups' members, whose voters internal/votes chooses
//   - balancer and [Metadata]: which nodes lead, vote in and replicate the volumes
//   - health: heartbeats, the serving lease and the detection of a sick node
//   - failover: assignment, handoff and fencing of identities
//   - volumeLifecycle: creating, opening, deleting and purging volumes
//   - mover: moving volumes between pools
//   - [Exports], [Security] and [Upgrade]: the export table, node keys and the feature level
//   - recoveryGuard, keeper and [Recoverer]: recovery after the loss of a quorum
//
// They build on groupSet (the open Raft groups), nodeFile (node.json), locator (peer addresses),
// leadership (the state of group 0's leader) and frontEnd (the NFS server's callbacks). None of
// these components refers to Node.
//
// Every node sends heartbeats to the leader of group 0. The reply says which nodes and stores
// are up, and its acknowledgement renews the node's serving lease. When heartbeats stop, the
// lease expires first. The leader then reassigns the node's floating addresses, and each new
// node fences the old writers before it serves. A reconcile loop on each group's leader moves
// the rest of the state towards the desired one, in steps that any later leader can resume.
//
// Heartbeats decide where new data is placed and when a lost node's locks are released. Only the
// groups' logs are authoritative.
//
// # Votes, leaders and names
//
// Votes move within seconds for a better spread over pools or racks, while all voters of the group are healthy.
// A node that votes in at least two volumes fewer than another gets a vote once the nodes have been healthy for
// a minute. A voter becomes the leader of a volume that has 2,000 commits in five minutes if over two thirds of
// them arrive through it, at most once in ten minutes. A leader steps down after raft.heartbeat_timeout without
// replies, and the leader of group 0 after at most half of health.takeover_after.
//
// If a node's listen.advertise is a host name, the other nodes look it up for each new connection. While
// lookups hang or fail, each node uses the address at which it last reached that name since it started.
//
// The volumes' leaders are spread over the meta nodes of a pool. A change that arrives at another node than the
// leader costs one more round trip, so a voter that receives most of a busy volume's changes becomes its
// leader.
//
// # Invariants
//
// A data directory bootstraps a group at most once, and never one that is older than its own
// membership (replica.Ledger, identity.mayFound).
//
// A replica is replaced only while the other voters have a quorum of complete replicas
// and a leader without known damage (groupOpener.othersCanElect), and the old copy stays until the
// new one matches the majority. A rebuilt replica starts in the highest term of its old copy and of
// the nodes that respond, and does not vote in that term (internal/replica).
//
// A removed node's name is reused only when no group's applied configuration contains it
// (membership.checkRemoved). A removal commits only if no node or store was added or removed
// since its safety check (membership.removeIf).
//
// The cluster id among peers includes the last recovery, which also cuts the log. Excluded nodes
// cannot connect, and new nodes never learn of them (recovery.go). A recovery advances the log
// index and every counter whose values can survive in stores, backups or clients
// (recovery_counters.go).
//
// Group 0 records a feature level only after every member durably requires it (Upgrade.raise). The
// exception is the raise of old data to cluster.OldestLevel, which precedes Start (oldlevel.go).
//
// A node loads the exports before it renews its serving lease (health.renewLease). A change
// returns only after every node has confirmed it or one lease has passed (Exports.Commit).
//
// In a secure cluster, a peer connection stays open only while the trust record lists its key
// (keyring.adopt). A key is revoked only after its node has left every group
// (membership.revokeRemoved). A removed voter leaves a group only when the other voters appear
// to have a quorum (planRemoval), and leaves group 0 last (membership.reconcile).
//
// The TLS mode never falls, and rises only after every member has durably recorded the previous
// one (Security.advance). No private key is sent or replicated unencrypted (membership.enroll).
//
// After a failover, no command or linearizable read of the new node reaches a volume before the
// old writers are fenced there (failover.fenceNodes, fenceGate).
//
// A data-only node deletes a replica only after a quorum has confirmed its removal from the
// group (lifecycle_drop.go), which needs three other current replicas (planShrink). It never
// mistakes missing metadata for an empty volume (Metadata.Remote), and recovery refuses a
// replica that the node no longer has to keep (Recoverer.checkHasVolumes). The same holds for a
// node that is not in a volume's pool, except that a volume that has just moved needs only as
// many replicas as its new pool has nodes.
//
// The front-ends of two pools never write to a volume at the same time. A volume changes pools
// only after all its writers are fenced and all its clients released (mover.evict).
//
// A recovery gives a volume a group of a new generation, on a channel of its own. It continues from
// the one replica that group 0 has chosen, and is never bootstrapped again, which would make all its
// data garbage. Replicas of other generations are closed, kept and offered (recovery_keeper.go).
//
// Nothing of a volume is collected while a replica with further changes may exist, nor by a node that
// may not know of a recovery yet (Volume.MayCollect).
//
// # Moves between pools
//
// When a volume moves, the new pool's nodes join its group as non-voters (cluster/member/move.go). At the
// switch, both pools hold requests until every old writer is fenced. The leader then releases all opens and
// locks, and the new pool begins to serve. No client's state follows the volume.
package member
