// Package state holds what an NFSv4 server knows about its clients: client ids, leases,
// sessions with their slots and cached replies, opens, share reservations, byte-range locks
// and delegations (RFC 8881 §2.4, §2.10, §8, §9, §10).
//
// A Manager holds the clients of one identity for as long as this front-end serves it. Each
// Client owns its Sessions, Opens, Locks and Delegations, and a Stateid refers to one of the
// last three. NFSv4.0 has no sessions, and orders requests by Owner instead.
//
// The package has no goroutines, clocks, sockets or random sources. The caller passes in the
// time, and applies the changes to the file system that methods return. A change that must
// be replicated takes three steps: the caller plans it (for example with PlanOpen), stores
// it, and then registers it (with Open). All methods are safe for concurrent use, and the hot
// paths lock only a table shard and one client or slot.
//
// # Failover
//
// A failover needs no grace period, because the next front-end can restore the state:
//
//   - Clients and sessions are stored as records in a vfs.ClientStore. Load restores them.
//   - Opens that write or deny, and locks, are recorded with their files as vfs.States.
//     Learn restores them when the client first uses the file.
//   - Read-only opens are not recorded. Their stateids carry a MAC, from which Learn restores
//     them. In a graceful handoff, Opens and Inherit transfer them as well.
//   - A later OPEN continues the stateid of an open that writes, denies or has locks. See
//     open_stateid.go.
//   - Write delegations are recorded with their files. Adopt restores them.
//   - Read delegations end, and Revoked reports that to the client. Those in sealed trees are
//     the exception: RestoreSealed restores them from their stateids.
//
// Learn also restores the opens and locks of a client that has followed a volume from another pool.
// See migrant.go. Only after a recovery do clients have to reclaim their state. See grace.go.
//
// # Known races
//
// A client cannot renew its lease while it follows a moved volume, so the old pool keeps the lease for
// up to ten minutes. If the client's address fails over meanwhile, the next front-end keeps the lease
// only if the client has opens or locks in the moved volume, and the new pool is available before the
// lease ends.
//
// If the old pool is recovered before a client has followed, the client's moved locks stay in force
// while it has a lease, and an event names each lock. The event has only the inode if the new pool is
// down at that time, and there is no event if the user has no Kerberos ticket. In both cases, the user's
// next open and close of the file releases the lock.
//
// A move does not wait for a lock on a file in a snapshot if an NFSv3, NFSv4.0 or TLS client took the
// lock before its floating address last moved.
//
// # Rare cases
//
// If a volume's new pool has several nodes and no floating address, a client that is busy in another
// volume is not told to follow, because it would then depend on one node's static address.
//
// The server delays the end of a following client's old session by 45 s. Meanwhile, an unmount after a
// move back can take 10 s longer. A client that had more requests waiting than session slots can pause
// for 45 s in one program, or in its next unmount.
//
// After 100 lost locks, a node adds an event only every 6 s. An event may have only a client's id if the
// client's lease has already ended, or if a node has restarted during the grace period.
package state
