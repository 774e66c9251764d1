// Package registry is the state machine of the cluster's own group: the
// cluster's identity, its nodes, stores and volumes, the identities that NFS
// clients take for servers, who serves each, and what is kept of their clients. New returns the Core, View reads it, and the
// command types change it.
//
// Keys:
//
//	C                  the cluster, and the next store, volume and identity numbers
//	F                  the feature level, if it is above 1
//	K                  the trusted node keys, unless the cluster is open
//	N node             node
//	R remote           remote
//	S store            store
//	U uuid             the store that has this UUID
//	V volume           volume
//	M name             the volume that has this name
//	G volume           the nodes whose writers are yet to be fenced there
//	I identity         identity
//	O node             the identity of the node's own addresses
//	T identity client  client record
//	Q identity         how many client records there are, and their size
//	X, XV              the exports and their version, if they were ever set
package registry
