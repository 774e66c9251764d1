// Package cluster defines the identifiers, attributes and errors that Hawser's Raft groups,
// state machines, datastore and file system share. Its subpackages implement the cluster:
//
//	peer        framed, multiplexed connections between nodes
//	group       one Raft group: Propose, ReadIndex, WaitApplied
//	fsm         the replicated state machines, on Pebble
//	member      nodes, health, replica sets, and the groups that run on this node
//	address     floating addresses on network interfaces
//	background  error handling for Pebble's flushes and compactions
//	meter       latency histograms
package cluster
