// Package nlm serves the Network Lock Manager, version 4 (RFC 1813 §6), and the part of
// the Network Status Monitor that reports client reboots.
//
// Locks are stored in the volume's lock table and waiters in the lockwait table, both
// shared with NFSv4. When a waiter's turn comes, the server takes the lock for it and then
// calls it back (grant.go).
//
// A Server has no state that a failover needs, so clients reclaim only after a recovery
// (grace.go). The next node executes an unanswered request again, unless a stored
// result shows that it has run or was overtaken (order.go).
//
// # Invariants
//
// Only the holder's own address or an administrator can release a lock. The lock-owner is
// derived from the caller's address (request.resolve), and a reboot notification applies only
// to its sender's address (Server.release).
//
// A refused grant undoes only what that attempt locked, and an unanswered one undoes nothing
// (request.grant).
//
// # Known races
//
// If a client reclaims only some of its locks after a recovery, it can reclaim the other locks after a
// later recovery, provided that they are free. The server cannot tell those locks from locks whose grant
// the recovered replica has missed.
package nlm
