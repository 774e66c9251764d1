// Package member is a node's part in the cluster. [Node] delegates to components that
// each own their state, in files named for them:
//
//   - membership: joining, node and store records, and the choice of voters
//   - balancer and [Metadata]: which nodes lead, vote in and replicate the volumes
//   - health: heartbeats, the serving lease and the detection of a sick node
//   - failover: assignment, handoff and fencing of identities
//   - volumeLifecycle: creating, opening, deleting and purging volumes
//   - recoveryGuard and [Recoverer]: recovery after the loss of a quorum
//
// They build on groupSet (the open Raft groups), nodeFile (node.json), locator (peer
// addresses), leadership (the state of group 0's leader) and frontEnd (the NFS server's
// callbacks). No component refers to Node.
//
// Health decides where new data is placed and when the locks of a lost node
// are released. It never decides what is true: that is in the groups' logs.
package member
