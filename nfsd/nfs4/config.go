package nfs4

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/internal/lanes"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/pnfs"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// Config configures a Program. Its functions, interfaces and pointers are required, except Delegate and Now.
// Zero limits select the defaults.
type Config struct {
	FS vfs.FS
	// Identity is the virtual server whose clients are served. Epoch differs between all
	// Programs of an identity.
	Identity cluster.IdentityID
	Epoch    uint32
	// StateKey authenticates stateids. It must be secret and equal on all nodes.
	StateKey [32]byte
	// Clients stores the client records for the next front-end.
	Clients vfs.ClientStore
	// Recovery grows with each recovery that may have lost grants or releases. Clients from before it
	// must reclaim their state, which they can while Grace reports true. The caller
	// must afterwards release the state of clients that have no record.
	Recovery uint64
	Grace    func() bool
	// EndedRecovery is the latest Recovery whose grace period has ended. A client that has missed that
	// one cannot reclaim.
	EndedRecovery uint64
	// Monitor durably lists an NFSv3 client that asks the address server for a lock, so
	// that it can be told of a recovery. It reports whether a grace period has ended without that.
	Monitor func(ctx context.Context, server, client netip.Addr) (missed bool, err error)
	// ReclaimLost is told of each lock that is reclaimed during a grace period, and is
	// then refused or taken away because of another owner's lock.
	ReclaimLost func(vfs.File, vfs.Lock)
	// Opens is the result of Program.Opens on the previous front-end after a graceful handoff,
	// and otherwise nil.
	Opens [][]byte
	// Reconnect is how long a client may need to notice that its connection is gone. After a takeover or an outage,
	// the clients keep their leases and recalled delegations for at least that long.
	Reconnect time.Duration
	// Valid reports whether this node holds its serving lease. Replies are held back while it
	// does not.
	Valid func() bool
	// CutOff reports whether clients are known to be unable to use the identity's address. Their leases
	// do not run out meanwhile.
	CutOff func() bool
	// Lost is called once, in its own goroutine, when the Program finds that another node serves
	// the identity (EFENCED). The Program has been abandoned by then.
	Lost func()
	// Conflict asks the front-end of another identity to expire a client with conflicting state
	// if its lease has ended, and reports whether it did.
	Conflict func(ctx context.Context, clientID uint64) bool
	// SettleOpens calls Program.SettleOpens on the front-end of another identity.
	SettleOpens func(ctx context.Context, clientID uint64, f vfs.File) error
	// Witness stores a close where it outlasts this front-end, and reports whether it has done so.
	Witness func(context.Context, state.LateClose) bool
	// Waiters is the node's table of lock waiters, shared by all its servers.
	Waiters *lockwait.Table
	// ResolveName resolves name@domain to a user or group id. After an error, which means that there is
	// no answer yet, the client retries.
	ResolveName func(ctx context.Context, owner string, group bool) (id uint32, found bool, _ error)
	// Delegate reports whether files in a volume's relaxed directories may get read delegations,
	// and with DelegateWrite also write delegations. If it is nil, none do.
	Delegate      func(vfs.Volume) bool
	DelegateWrite bool
	// DelegateTimes lets the write delegation of a new file include its times (RFC 9754 §5).
	// Those that another front-end has granted are honored either way.
	DelegateTimes bool
	// DelegateSealed grants read and directory delegations in sealed trees.
	DelegateSealed bool
	// Moving reports whether a volume is about to move to another pool. Its files then get no
	// delegations and no asynchronous copies.
	Moving func(vfs.VolumeID) bool
	// HideACLs withholds the acl attribute and the NFSACL program from clients. Stored ACLs are still enforced.
	HideACLs bool
	// Flavors lists the flavors that clients may use, in order of preference. The default is
	// Sys. If that is the only one, oncrpc.Config.Security should be nil.
	Flavors []Flavor
	// Exports decides what each client may reach. StateKey also
	// authenticates the handles of subdirectory exports, so it must never change.
	Exports *exports.Service
	// Audit records the requests to the exports that have the option audit=.
	Audit fileaudit.Recorder
	// DataServers lists the cluster's pNFS data servers in a stable order. They must share
	// StateKey and this server's port.
	DataServers func() []DataServer
	// ServesRDMA reports whether a data server's node can be offered to an RDMA client.
	ServesRDMA func(cluster.NodeID) bool
	// ClientsAt returns the client records of a data server, to detect clients that cannot reach it.
	ClientsAt func(netip.Addr) []vfs.ClientRecord
	// ProbeClient reports whether a client answers packets from the address of a data server,
	// or from the address that it has mounted. An error means that this is unknown.
	ProbeClient func(ctx context.Context, server netip.AddrPort, client netip.Addr) (bool, error)
	// ResetClient asks a data server to reset its connections with a client that no longer
	// answers its probes.
	ResetClient func(ctx context.Context, server, client netip.Addr)
	// ServerOwner is so_major_id. It must be unique to the identity, and equal on all nodes that
	// serve it.
	ServerOwner string
	// Scope is the server scope, which is equal throughout the cluster.
	Scope string

	Lease    time.Duration // default 90 s
	Courtesy time.Duration // how long uncontended state outlives the lease; default 30 min

	MaxIO       int // bytes in a READ or WRITE; default 1 MiB
	MaxSlots    int // per session; default 256
	MaxOps      int // in a COMPOUND; default 64
	MaxClients  int // client records; default 16384
	MaxSessions int // per client; default 64
	MaxHoldings int // opens and lock-owners per client; default 1 Mi
	// MaxDelegations bounds the delegations of a client. It defaults to 16384, and applies only
	// with Delegate or DelegateSealed.
	MaxDelegations int

	// Meter counts the operations.
	Meter *Meter
	// Clashes records the client names that several machines use.
	Clashes *NameClashes

	Now    func() cluster.Time // must not go backwards; default the monotonic clock
	Logger *slog.Logger
}

func (c *Config) defaults() error {
	if c.ServerOwner == "" || c.Scope == "" {
		return errors.New("nfs4: Config.ServerOwner and Config.Scope must be set: clients use them to identify the server")
	}
	c.Lease = cmp.Or(c.Lease, 90*time.Second)
	c.Courtesy = cmp.Or(c.Courtesy, 30*time.Minute)
	c.MaxIO = cmp.Or(c.MaxIO, 1<<20)
	c.MaxSlots = cmp.Or(c.MaxSlots, 256)
	c.MaxOps = cmp.Or(c.MaxOps, 64)
	c.MaxClients = cmp.Or(c.MaxClients, 16384)
	c.MaxSessions = cmp.Or(c.MaxSessions, 64)
	c.MaxHoldings = cmp.Or(c.MaxHoldings, 1<<20)
	c.MaxDelegations = cmp.Or(c.MaxDelegations, 16384)
	if c.Delegate == nil && !c.DelegateSealed {
		c.MaxDelegations = 0
	}
	if len(c.Flavors) == 0 {
		c.Flavors = []Flavor{Sys}
	}
	if c.Lease < time.Second {
		return errors.New("nfs4: Config.Lease must be at least 1s: Linux clients cannot mount with a shorter lease")
	}
	if c.StateKey == ([32]byte{}) {
		return errors.New("nfs4: Config.StateKey is missing: stateids would be rejected after a failover")
	}
	if c.Now == nil {
		start := time.Now()
		c.Now = func() cluster.Time { return cluster.Time(start.UnixNano() + int64(time.Since(start))) }
	}
	return nil
}

// overhead is the allowance, in bytes, for everything in a request or reply except the data of a
// READ or WRITE. The transport must accept at least MaxIO plus this.
const overhead = 16 << 10

// A Program serves NFSv4 for one identity. It is an oncrpc.Handler.
type Program struct {
	cfg   Config
	fs    vfs.FS
	guard *guard.Guard
	log   *slog.Logger
	state *state.Manager
	// flavors is the union of cfg.Flavors.
	flavors Flavor
	v40     *handler40
	pool    sync.Pool // *compound
	kick    wait.Signal
	gate    fence.Gate
	shared  *shared.Identity

	recalls *recall.Coordinator
	waiters *lockwait.Queue
	copies  copies
	devices *pnfs.Devices
	reach   *pnfs.Reach
	probes  *pnfs.Probes
	fences  layoutFences

	warnRefusal rate.Sometimes // limits the log of refused mounts

	// records serializes the writes of each client's record. For files, see fileLock.
	records [64]slowMutex
	files   [4096]slowMutex

	// The work that recallAll has started in volumes.
	drops    lanes.Set[droppedState]
	releases lanes.Set[*state.Delegation]

	lostOnce sync.Once

	watching watchSlot // from Start until Abandon
	leaving  watchSlot // during a handoff

	mu      sync.Mutex
	pending []state.Gone // clients whose release failed and must be retried
	ended   [][16]byte   // sessions whose stored results must be deleted

	settled func(context.Context) error // the result of FS.Inherit; set by Start

	undropped []droppedState // records of ended delegations, for dropLater
}

// New returns a Program. The caller must call Start before serving it, and keep Run running
// while it is served.
func New(cfg Config) (*Program, error) {
	if err := cfg.defaults(); err != nil {
		return nil, err
	}
	p := &Program{cfg: cfg, fs: cfg.FS, log: cfg.Logger, kick: wait.NewSignal()}
	p.warnRefusal = rate.Sometimes{First: 10, Interval: 10 * time.Second}
	for _, f := range cfg.Flavors {
		p.flavors |= f
	}
	p.devices = pnfs.NewDevices()
	p.reach, p.probes = pnfs.NewReach(p.devices), p.newProbes()
	p.guard = guard.New(p.fs, cfg.Exports, cfg.StateKey)
	p.guard.RecordTo(cfg.Audit)
	p.gate.Init()
	p.waiters = cfg.Waiters.Queue(p.lockServer(), lockBackend{p})
	p.copies.init()
	size := uint32(cfg.MaxIO + overhead)
	sc := state.Config{
		Identity: cfg.Identity,
		Epoch:    cfg.Epoch,
		Recovery: cfg.Recovery,
		Ended:    cfg.EndedRecovery,
		Key:      cfg.StateKey,
		Lease:    cluster.Time(cfg.Lease),
		Courtesy: cluster.Time(cfg.Courtesy),
		Fore: state.ChannelAttrs{
			MaxRequest: size, MaxResponse: size, MaxCached: maxCached,
			MaxOps: uint32(cfg.MaxOps), MaxRequests: uint32(cfg.MaxSlots),
		},
		Reconnect:      cluster.Time(cfg.Reconnect),
		MaxClients:     cfg.MaxClients,
		MaxSessions:    cfg.MaxSessions,
		MaxHoldings:    cfg.MaxHoldings,
		MaxDelegations: cfg.MaxDelegations,
		Extend:         state.ExtendV40,
		Attach:         func(s *state.Session) any { return newBackChannel(p, s) },
	}
	p.v40 = newHandler40(p)
	p.state = state.New(sc)
	p.recalls = recall.New(p.fs, p.state, cfg.Now, p.log)
	p.shared = p.newShared()
	p.pool.New = func() any { return newCompound(p) }
	return p, nil
}

// maxCached is the largest reply that a slot keeps, in bytes. A Linux client asks
// for several KiB, the size of its largest reply to OPEN.
const maxCached = 16 << 10

// digest returns a lock-owner's id in the file system. It is equal on all nodes that serve the
// identity, and differs between clients.
func (p *Program) digest(client, owner string) (d vfs.LockOwner) {
	h := sha256.New()
	var n [8]byte
	for _, s := range []string{p.cfg.ServerOwner, client, owner} {
		binary.BigEndian.PutUint64(n[:], uint64(len(s)))
		h.Write(n[:])
		h.Write([]byte(s))
	}
	copy(d[:], h.Sum(nil))
	return d
}
