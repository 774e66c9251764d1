// Package failover runs the NFS front-end of a cluster node. It serves the identities that the
// cluster assigns to the node, takes them over from failed nodes, and hands them off with their
// open files and lock waiters.
//
// A FrontEnd is one incarnation of the server: a file system with its own writers, and the
// listeners. It claims the node's own identity at start, and is replaced as a whole if it is
// fenced or loses an identity by force. A floatingIP follows the registry record of one address,
// and a servedIdentity holds the protocol state of one epoch.
//
// In a takeover (floating.go), the node fences the previous writers, loads the client records
// and starts serving. Only then does it configure and announce the address, reset the clients'
// old connections, and run the takeover hook.
//
// In a handoff (identity.go, handoff.go), the old node finishes its requests, deletes its queued states
// and sends its read-only opens to the new node. It keeps those files open until the new node
// confirms. A front-end that stops after all its handoffs records the opens of its own identity, and
// retires its writers, so that removed files need not be kept as after a crash (FrontEnd.Close).
//
// The resets of a takeover also pass Linux's stateful firewalls on both ends. A client waits for its own
// timeout if only a dead or unreachable node knew its connection, or if the nodes restarted together.
//
// For ten minutes after a failover or restart, every NFSv3 and NFSv4.0 change may be a retransmission, so it
// goes through the log even if it must fail (vfs/refusal.go).
//
// # Invariants
//
// A floating address is configured and announced only under a valid serving lease and the
// current epoch (FrontEnd.mayHold). No other identity serves its connections, because the
// address is refused whenever it is not served (floatingIP.run, floatingIP.stopServing).
package failover
