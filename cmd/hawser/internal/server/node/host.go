package node

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/address"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/internal/slow"
	"github.com/hawserfs/hawser/internal/verbs"
	"github.com/hawserfs/hawser/vfs/home"
)

// A Host replaces the machine's network, disks and object stores, for tests of whole nodes. The zero
// value is the real machine.
type Host struct {
	// Network carries the peer and NFS connections. If it is set, the node opens no
	// admin socket and is administered through Backend.
	Network peer.Network
	Device  address.Device // holds the floating addresses
	Stores  vfs.FS         // holds node.disks
	States  vfs.FS         // passes on the I/O of the state machines in node.data
	// HardDisks makes the node read all stored data through its home, as it does for hard disks.
	HardDisks bool
	// WriteFault delays or fails the writes of the Raft logs and the test write in node.data.
	WriteFault func() error
	// Machine replaces the scheduler and the counters by which the node judges its speed.
	Machine slow.Machine
	// TimeOfDay replaces the clock from which the cluster's time derives: the time that stamps commands
	// and files, and by which nodes count as lost and data is deleted. Certificates and logs keep the machine's.
	TimeOfDay func() cluster.Time
	// Remotes replaces the S3 client.
	Remotes remotes.Connector
	// Verbs replaces the RDMA devices.
	Verbs verbs.Provider
	// ProbeClient replaces the packets with which a pNFS data server probes a client.
	ProbeClient failover.Prober
	// NotifyClient replaces the call that tells an NFSv3 client of a recovery.
	NotifyClient failover.Notifier
	// ClientSide replaces the packets with which a node checks another over the clients' network. It is used with Device.
	ClientSide ClientSide
	// OnApply sees each command that the node applies, with its result.
	OnApply func(cluster.GroupID, cluster.Entry, []byte)
	// InitialLevel replaces the feature level of a cluster that the node creates, so that a test can upgrade it.
	InitialLevel cluster.Level
	// Collect replaces the pace of garbage collection, which has no setting.
	Collect collect.Pace
}

// WithHost runs the node on h.
func WithHost(h Host) Option { return func(n *Node) { n.host = h } }

// Backend returns the component that executes the node's admin requests.
func (n *Node) Backend() *backend.Backend { return n.backend }

// Homes returns the node's access to the caches of other nodes.
func (n *Node) Homes() *home.Pool { return n.homes }

// Member returns the node's cluster membership.
func (n *Node) Member() *member.Node { return n.member }
