// Package node wires a server together: it creates the components from the configuration, starts
// them, and stops them in the right order.
//
// Start locks the data directory and opens the disks, the peer endpoint and the cluster
// membership. It then starts the data path, the background jobs and the monitor, and last the
// admin socket, the metrics and the web page. The NFS front-end starts once the node is a member
// with writable volumes, and is replaced whenever it is fenced. Close first hands off the
// floating addresses, and closes the Raft groups and the disks last.
//
// # Rare cases
//
// Nothing is reported as slow if only the link between two particular nodes is. Hard disks are compared only
// with hard disks. A disk that delays each request but serves many at once, as a network volume can, may count
// as busy until its load falls.
//
// A restart for the rebuild of a replica counts as a crash, but a graceful stop does not.
//
// A clash of two clients' names is reported only by a node that both machines use, and is not detected if they
// are behind one NAT address.
//
// While a volume has no quorum, Linux waits to retry its refused calls, and a signal can then fail an NFSv4
// call other than a read or write with EINTR. An NFSv3 ACL call beyond the volume's share gets no reply, so its
// program continues only when the client repeats the call, up to a few minutes after the quorum returns. An
// NFSv4.1 or 4.2 client that reconnects gets no callbacks until its waiting requests have ended. It then polls
// for locks, and a delegation that must be recalled is revoked.
package node
