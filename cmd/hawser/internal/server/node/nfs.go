package node

import (
	"context"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/watchdog"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/tlsfiles"
	"github.com/hawserfs/hawser/nfsd"
	"github.com/hawserfs/hawser/nfsd/ids"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/tier"
)

func (n *Node) startFrontEnd(ctx context.Context) (*failover.FrontEnd, error) {
	return failover.Start(ctx, failover.Config{
		Self: n.member.Self(), Member: n.member, Peer: n.peer, Protocol: n.protocol, Interface: n.conf.Addresses.Interface, Device: n.host.Device,
		ClosesFile: filepath.Join(n.conf.Node.Data, "closes"),
		Programs:   nfsd.IdentityConfig{V3: n.servesVersion("3"), NoV4: !n.servesVersion("4"), V3Meter: &n.nfs3},
		FS: vfs.Config{
			Space: n.data, Placer: n.data.Placement,
			Blobs: n.data.Placement, Objects: n.objectReader(), Homes: n.homes, Locator: n.data,
			Remotes: n.remotes, MetadataLoads: n.member.MetadataCache(), Control: n.users,
			Logger: n.log, Runner: n.runner, Level: n.member.Level, Purges: lifecycle.HasPurgeRule, Parents: n.monitor.Parents,
			CacheBytes: int64(n.settings.Load().Cache.Data), CacheWrites: true, DiskCache: n.diskTier(), AllDisksSlow: n.host.HardDisks,
			MaxInlineBytes: uint64(n.settings.Load().Pack.MaxInline), GapWait: time.Second,
			ClientLease: n.conf.NFS.Lease, NoSealLeaseReads: !n.conf.Raft.ReadLeases,
		},
		Watchdog: func(held []netip.Prefix) {
			n.beside.Instruct(watchdog.Orders{Addresses: held, Obituary: n.member.Obituary(), RDMA: usesRDMA(n.conf)})
		},
		Probe: n.host.ProbeClient, Notify: n.host.NotifyClient, LostLocks: n.lostLocks, Hook: n.hook, Faults: &n.faults, Logger: n.log,
	})
}

// objectReader returns the reader of remote blobs for clients.
func (n *Node) objectReader() *tier.FirstReads {
	return &tier.FirstReads{
		Open: n.remotes.Open, Report: n.remotes.Report, OpenForJob: n.remotes.OpenForJob,
		Commit: func(ctx context.Context, id cluster.VolumeID, c fsm.Body) error {
			v, err := n.member.Volume(id)
			if err != nil {
				return err
			}
			return v.Commit(ctx, c)
		},
		Go: func(task func(context.Context)) { n.wg.Go(func() { task(n.ctx) }) },
	}
}

func (n *Node) servesVersion(v string) bool { return slices.Contains(n.conf.NFS.Versions, v) }

// fileOps counts the requests of clients that have used a file.
func (n *Node) fileOps() uint64 { return n.nfs.OnFiles() + n.nfs3.Calls() }

// protocol implements failover.Config.Protocol.
func (n *Node) protocol() (server nfsd.Config, program nfs4.Config, err error) {
	nc := &n.conf.NFS
	sec, realms, err := security(nc, n.idLimits())
	if err != nil {
		return server, program, err
	}
	server = nfsd.Config{
		Listen: n.conf.Listen.NFS, Security: sec, Hold: n.beside.Hold, Portmapper: n.portmapper && nc.Portmapper && n.servesVersion("3"),
		Name: n.probeName, RDMA: n.conf.Listen.RDMA, RDMAMemory: int(nc.RDMAMemory), Verbs: n.host.Verbs,
		MaxConns: nc.MaxConnections, MaxInFlight: nc.MaxRequests, RequestMemory: int(nc.MaxRequestMem), Logger: n.log,
		ReplyMemory: int(nc.MaxRequestMem),
	}
	if n.host.Network != nil {
		server.Listener = n.host.Network.Listen
	}
	if server.TLS, err = tlsfiles.Open(tlsfiles.Paths{Cert: nc.TLSCert, Key: nc.TLSKey, ClientCA: nc.TLSClientCA}, n.log); err != nil {
		return server, program, err
	}
	if nc.Activity {
		server.Observe = n.monitor.Observe
	}
	if nc.GroupLookup {
		server.Groups = ids.New(ids.Config{Limits: n.idLimits()})
	}
	program = nfs4.Config{
		ResolveName: names(nc, realms, n.idLimits()).Resolve, Flavors: flavors(nc), Delegate: delegate(nc), DelegateWrite: nc.Delegations == "write",
		DelegateTimes: nc.DelegatedTimes, DelegateSealed: nc.SealedDelegations, HideACLs: !nc.ACLs, Exports: n.exports,
		MaxDelegations: nc.DelegationWatermark - 1, // Linux starts to return them at the watermark
		Lease:          nc.Lease, MaxSlots: nc.MaxSlots, MaxClients: nc.MaxClients, Meter: &n.nfs, Clashes: &n.clashes, Logger: n.log,
		Audit: n.accessLog,
	}
	return server, program, nil
}

// delegate returns a function that reports whether a volume's files may be delegated, or nil if
// delegations are off.
func delegate(c *conf.NFS) func(vfs.Volume) bool {
	if c.Delegations != "read" && c.Delegations != "write" {
		return nil
	}
	return func(v vfs.Volume) bool {
		return len(c.DelegationVols) == 0 || slices.Contains(c.DelegationVols, v.Name)
	}
}
