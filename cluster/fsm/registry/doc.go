// Package registry is the state machine of group 0. It records the cluster's nodes, stores,
// volumes, exports and remotes. It also records the identities, which are the virtual NFS
// servers, with the node that serves each and its client records. New returns the Core, the
// command types change the state, and a View reads it.
//
// # Keys
//
//	A name             API token
//	B                  the time at which rebalancing ends
//	C                  the cluster, and the next store, volume and identity numbers
//	E...               the attachments of Kubernetes claims (attachment.go)
//	F                  the feature level, if it is above 1
//	K                  the trusted node keys, unless the cluster is open
//	LG pool            the pool's latest grace period
//	LH host, LS, LN    an NFSv3 host that uses locks; the ring of those
//	N node             node
//	P pool             the pool's DNS name, if it has one
//	R remote           remote
//	S store            store
//	U uuid             the store that has this UUID
//	V volume           volume
//	M name             the volume that has this name
//	G volume           the nodes whose writers are yet to be fenced there
//	I identity         identity
//	O node             the identity of the node's own addresses
//	T identity client  client record
//	Q identity         the number and size of its client records
//	X, XV              the exports and their version, if they were ever set
//	J id, XJ           junction; the version of the junctions
//	XS                 the exports that directory handles can name
//	Z                  the encrypted credentials and keys
//	b name             the state of a backup or restore of the whole cluster
//	f                  present if failback is the default
//	m node             maintenance; without a node, the power-down of the cluster
//
// # Invariants
//
// A remote's id names one bucket and prefix permanently, even after the remote is removed.
// PutRemote (remote.go) keeps the record and refuses to change its location.
package registry
