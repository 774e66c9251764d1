// Package nfsd is the network side of a node's front-end. It accepts client connections and
// routes their calls to the RPC programs of an identity, which is a virtual NFS server.
//
// An Identity bundles the programs of one such server: NFSv4 (package nfs4) and, optionally,
// NFSv3 with MOUNT, NLM, NSM and rquota. A Server owns the TCP and RDMA listeners, the UDP
// sockets and the portmapper, and serves the node's own identity and those of its floating addresses.
//
// A call passes through these stages:
//
//  1. Package oncrpc reads and authenticates it.
//  2. The connection's local address selects the identity (route.go).
//  3. The identity's gate admits it, unless a handoff is in progress (internal/fence).
//  4. The program decodes it, applies the exports (internal/guard) and calls the vfs.FS.
//  5. The reply waits until the node holds its serving lease, and is then sent.
//
// # Invariants
//
// A connection to a floating address is served only by that address's identity. If the node
// does not serve that identity, the connection is closed without a reply (routes.join and
// Server.RefuseAddress).
//
// A front-end sends no reply without its serving lease, or after it has lost the identity.
// Every procedure that uses files or client state runs inside shared.Identity.Serve, which
// waits in fence.Gate.AwaitLease before it releases the reply.
//
// # Rare cases
//
// A node caches the answers of its user database for five minutes, and an unknown name for 30 s.
//
// A retransmitted NFSv3 or NFSv4.0 change takes effect once only if it comes from the same address and port,
// as with Linux, and is among the connection's last 1,024 calls. The server forgets a connection's results
// after one to two idle hours.
//
// A gateway that re-exports a mount adds 22 bytes to each file handle. The handle of a file in a snapshot is
// then too long for NFSv3.
package nfsd
