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
// Only after a recovery do clients have to reclaim their state. See grace.go.
//
// # Known races
//
// A move does not wait for a lock on a file in a snapshot if the client took the lock before its floating
// address last moved.
//
// # Rare cases
//
// After 100 lost locks, a node adds an event only every 6 s. An event may have only a client's id if the
// client's lease has already ended, or if a node has restarted during the grace period.
//
// If the lease of a client has expired, a move releases that client's opens and locks.
//
// # Leases during outages
//
// Clients cannot renew their leases while their node is frozen or has no quorum. If that lasts for a fifth of
// nfs.lease, the node afterwards gives every client a full new lease. Leases also do not run out while the
// node knows that clients cannot use their address: it has lost their network, the port or address is blocked,
// or the takeover hook has not routed the address yet. A node checks only the networks of its pool's floating
// addresses, and the loss of any of them counts for the clients of its static addresses.
//
// After such an outage, a restart or the move of an address, a client can take a minute to notice that its
// connection is gone. Leases and recalls of delegations then last for at least the reconnection time, so a
// dead client can delay a move or an unseal for that long.
//
// # Grace periods
//
// A grace period starts again if all nodes lose the clients' network. NFSv3 clients get nfs.lease to reclaim
// their locks, plus a second for every 128 of them that do not answer. A failover during the grace period does
// not lengthen that period, so a client that is slow to notice the failover can miss it. A client that has
// missed a whole grace period does not get its lost locks back in a later grace period, even if they are free.
//
// A holder gets its lock back even if the file has since been sealed, or its permissions now exclude the
// holder. A Kerberos user, however, loses the lock without a valid ticket and permission to open the file.
//
// Linux also reclaims a lock that a program has lost earlier, for example to "hawser locks break", a forced
// move or the end of its lease. If another client has taken that lock since, the other client keeps it,
// whichever of them reclaims first.
//
// Locks that came with a moved volume stay in force until their clients use them again. If the recovered
// replica has missed the release of such a lock, the lock returns, and its next holder cannot reclaim it. The
// remedy is to restart that holder's program, and then to break the old lock.
//
// If a recovery uses a replica that has missed that a lock was lost or granted, a program that had lost the
// lock can reclaim it and displace the rightful holder. An event names the displaced holder.
package state
