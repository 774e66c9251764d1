// Package node wires a server together: it creates the components from the configuration, starts
// them, and stops them in the right order.
//
// Start locks the data directory and opens the disks, the peer endpoint and the cluster
// membership. It then starts the data path, the background jobs and the monitor, and last the
// admin socket, the metrics and the web page. The NFS front-end starts once the node is a member
// with writable volumes, and is replaced whenever it is fenced. Close first hands off the
// floating addresses, and closes the Raft groups and the disks last.
package node
