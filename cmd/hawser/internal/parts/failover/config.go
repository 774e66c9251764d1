package failover

import (
	"log/slog"
	"net/netip"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/address"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/lostlocks"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/nfsd"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/vfs"
)

// Config connects a FrontEnd to a node.
type Config struct {
	Self   cluster.NodeID
	Member *member.Node
	Peer   *peer.Endpoint
	// FS configures the file system. Start sets Key, Node, Level, Now, Nonce and Fenced.
	FS vfs.Config
	// Protocol returns the settings of the listeners and of NFSv4. Start calls it once,
	// and adds the programs and the fields that depend on an identity.
	Protocol func() (nfsd.Config, nfs4.Config, error)
	// Programs selects what each identity serves.
	Programs nfsd.IdentityConfig
	// ClosesFile is the path of the closes that this node has witnessed.
	ClosesFile string
	// Interface is address.Config.Interface.
	Interface string
	// Device is address.Config.Device.
	Device address.Device
	// Probe probes pNFS clients. If it is nil, tcpprobe.Answers does.
	Probe Prober
	// Notify tells NFSv3 clients of a recovery. If it is nil, nfsd.NotifyRestart does.
	Notify Notifier
	// LostLocks reports the locks that the front-end takes from their holders.
	LostLocks *lostlocks.Reporter
	// Hook routes each floating address to this node. It may be nil.
	Hook *hook.Runner
	// Watchdog receives the addresses to remove if the process dies.
	Watchdog func(held []netip.Prefix)
	Faults   *problem.Faults
	Logger   *slog.Logger
}
