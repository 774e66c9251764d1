package failover

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/address"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/vfs"
)

// FrontEnd is one incarnation of a node's NFS server: a file system with its own writers,
// the identities that it serves, and the listeners.
type FrontEnd struct {
	cfg     Config
	cluster registry.Cluster
	fs      *vfs.System
	server  *nfsd.Server
	holder  *address.Holder // nil if holderErr is set
	nfs4    nfs4.Config     // settings shared by all identities
	// holderErr is the reason why this process cannot configure floating addresses.
	holderErr error
	ctx       context.Context
	cancel    context.CancelFunc
	unhook    []func() // cancel the callbacks; in the order of registration
	wg        sync.WaitGroup

	mountMu sync.Mutex                // serializes syncMount
	served  map[cluster.VolumeID]bool // the volumes that have been mounted; guarded by mountMu
	moving  sync.Map                  // holds the ids of the volumes that are about to leave this pool

	own     atomic.Pointer[servedIdentity] // the identity of the node's own addresses
	waiters *lockwait.Table
	grace   gracePeriod
	// retained counts the floating identities, served or former, whose clients' files are open in fs.
	retained atomic.Int32

	witness    atomic.Pointer[chosenWitness] // of this front-end's closes
	lateCloses closeBatcher
	witnessed  wait.Signal // a close has been stored here

	mu          sync.Mutex
	closing     bool
	epochs      identityEpochs
	floatingIPs map[cluster.IdentityID]*floatingIP
	leaving     map[leavingKey]*servedIdentity // identities whose handoff is in progress or unconfirmed

	once     sync.Once
	reason   string
	obsolete chan struct{} // closed by restart, after reason is set
}

// restart requests that the front-end be replaced. It does not block.
func (f *FrontEnd) restart(reason string) {
	f.once.Do(func() {
		f.reason = reason
		close(f.obsolete)
	})
}

// Wait blocks until ctx ends or the front-end must be replaced. In the second case it
// returns the reason.
func (f *FrontEnd) Wait(ctx context.Context) (reason string, replace bool) {
	select {
	case <-ctx.Done():
		return "", false
	case <-f.obsolete:
		return f.reason, true
	}
}

// closeTimeout limits how long Close waits for requests and for the deletion of queued states.
const closeTimeout = 10 * time.Second

// Start claims the node's own identity and starts serving clients. The caller must call
// Close, also after ctx has ended.
func Start(ctx context.Context, cfg Config) (_ *FrontEnd, err error) {
	r, err := cfg.Member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	c, ok := r.Cluster()
	if !ok {
		return nil, errors.New("the cluster's record is missing")
	}
	f := &FrontEnd{cfg: cfg, cluster: c, obsolete: make(chan struct{}), floatingIPs: map[cluster.IdentityID]*floatingIP{}}
	f.served, f.witnessed = map[cluster.VolumeID]bool{}, wait.NewSignal()
	f.grace.load(r, r.NodePool(cfg.Self))
	if f.grace.open.Load() {
		cfg.LostLocks.RememberClients(r, f.grace.pool)
	}
	f.waiters = lockwait.NewTable(nil, f.broadcastWaiters)
	f.ctx, f.cancel = context.WithCancel(ctx)
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	// Fence this node's previous front-end before this one starts any work.
	own, err := cfg.Member.ClaimOwnIdentity(f.ctx)
	if err != nil {
		return nil, err
	}
	if err := f.openFS(); err != nil {
		return nil, err
	}
	if err := f.listen(own); err != nil {
		return nil, err
	}
	f.follow()
	return f, nil
}

func (f *FrontEnd) openFS() (err error) {
	c := f.cfg.FS
	c.Key, c.Node = vfs.HandleKey(f.cluster.Key), f.cfg.Self
	c.FrontEnd, c.Now, c.Nonce = f, f.cfg.Member.Now, nonce
	f.fs, err = vfs.New(c)
	if err != nil {
		return err
	}
	f.hook(f.cfg.Member.OnVolume(f.restartOnRecovery))
	f.hook(f.cfg.Member.OnVolumeRecord(f.syncMount))
	f.hook(f.cfg.Member.OnVolume(func(v *member.Volume) { f.syncMount(v.Info.ID) }))
	return nil
}

// AwaitLease implements vfs.FrontEnd.
func (f *FrontEnd) AwaitLease(ctx context.Context) bool {
	return f.awaitLease(ctx, f.cfg.Member.Revalidated())
}

// Fenced implements vfs.FrontEnd.
func (f *FrontEnd) Fenced(cluster.VolumeID) { f.restart("the node's writer was fenced") }

// Reclaiming implements vfs.FrontEnd.
func (f *FrontEnd) Reclaiming() bool { return f.grace.open.Load() }

// Releasing implements vfs.FrontEnd. It reports the locks that the client loses.
func (f *FrontEnd) Releasing(id cluster.VolumeID, client uint64) {
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return // the node is stopping
	}
	if v, err := f.cfg.Member.Volume(id); err == nil {
		f.cfg.LostLocks.Releasing(r, v, client)
	}
}

// restartOnRecovery replaces the front-end when a recovery gives a volume another group. Its clients'
// state belongs to the old one.
func (f *FrontEnd) restartOnRecovery(v *member.Volume) {
	open, release := v.While(f.ctx)
	context.AfterFunc(open, func() {
		release()
		if v.Replaced() {
			f.restart("a recovery has replaced the group of volume " + v.Name())
		}
	})
}

// suspendForRecovery reports whether a recovered volume of this pool has yet to open. Its clients
// must then wait, also those that look up its name. The caller must hold mountMu.
func (f *FrontEnd) suspendForRecovery(info registry.Volume, pool string) bool {
	recovered := info.Orphaned() || info.Adopter != registry.UUID{}
	if !recovered || info.State != registry.VolumeLive || info.Pool != pool || info.Move.Phase != registry.MoveNone {
		return false
	}
	if _, err := f.cfg.Member.Volume(info.ID); err == nil {
		return false
	}
	f.fs.Suspend(info.ID, true)
	if !f.served[info.ID] { // otherwise it is listed already, and an unmount would fail requests in progress
		f.refer(info)
	}
	return true
}

// syncMount mounts, refers or unmounts a volume to match its registry record. It is called when
// the volume opens and when the record changes.
func (f *FrontEnd) syncMount(id cluster.VolumeID) {
	f.mountMu.Lock()
	defer f.mountMu.Unlock()
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return
	}
	info, ok := r.Volume(id)
	if !ok {
		return // the node is stopping
	}
	pool := r.NodePool(f.cfg.Self)
	if f.restartOnGrace(r, pool) || f.suspendForRecovery(info, pool) {
		return
	}
	defer f.followMove(info, pool)()
	if info.State != registry.VolumeLive {
		f.fs.Unmount(id, uint64(info.Changes), f.deletedReplica(info, pool))
		return
	}
	if info.Pool != pool || info.Move.Phase == registry.MoveFencing {
		f.refer(info)
		return
	}
	v, err := f.cfg.Member.Volume(id)
	if err != nil {
		return // it opens later
	}
	f.served[id] = true
	f.fs.Mount(vfs.Mount{
		ID: id, Name: info.Name, FSID: vfs.FSID(info.FSID),
		Group:      v.Gated(),
		Lease:      v.Gated().LeasedReads(),
		View:       v.View(),
		Machine:    v.Machine,
		Changes:    uint64(info.Changes),
		Generation: v.Generation(),
	})
}

// deletedReplica returns this node's replica of a deleted volume of its pool, or nil.
func (f *FrontEnd) deletedReplica(info registry.Volume, pool string) *vfs.Deleted {
	v, err := f.cfg.Member.Volume(info.ID)
	if err != nil || info.State != registry.VolumeDeleted || info.Pool != pool {
		return nil
	}
	return &vfs.Deleted{Group: v.Gated(), View: v.View()}
}

// listen takes over the node's own identity and opens the listeners.
func (f *FrontEnd) listen(id registry.Identity) error {
	server, program, err := f.cfg.Protocol()
	if err != nil {
		return err
	}
	program.DataServers, program.ClientsAt, program.ProbeClient = f.dataServers, f.clientsAt, f.probeClient
	program.ResetClient, program.Moving = f.resetClient, f.isMoving
	program.Reconnect = timeToReconnect(program.Lease)
	program.Recovery, program.EndedRecovery, program.Grace = f.grace.index, f.grace.ended, f.grace.open.Load
	program.ServesRDMA = func(node cluster.NodeID) bool { return f.cfg.Member.RDMA(node) == member.RDMAServing }
	f.nfs4 = program
	own, err := f.open(f.ctx, id, nil)
	if err != nil {
		return err
	}
	f.own.Store(own)
	server.Programs = own.rpc.Programs()
	f.server, err = nfsd.Listen(server)
	return err
}

// partAddresses names floating addresses as a whole among a node's faults.
const partAddresses = "this node cannot serve floating addresses"

// follow starts serving clients, and follows the cluster's assignments of floating addresses.
func (f *FrontEnd) follow() {
	m := f.cfg.Member
	var addrs []netip.Prefix
	if r, err := m.Registry(); err == nil {
		for _, i := range r.Identities() {
			if i.Floating() {
				// The node's own identity must not answer on a floating address.
				f.server.RefuseAddress(i.Addr.Addr())
				addrs = append(addrs, i.Addr)
			}
		}
	}
	f.holder, f.holderErr = address.New(address.Config{
		Interface: f.cfg.Interface, Device: f.cfg.Device, Valid: f.mayHold, Lapsed: f.hasLapsed, Logger: f.cfg.Logger,
	})
	f.addressFault(len(addrs) > 0)
	f.hook(m.OnExpire(f.expire))
	f.hook(m.OnMessage(f.message))
	f.hook(m.OnMove(f.prepareMove))
	f.cfg.Peer.Handle(peer.ServiceSettleOpens, f.serveSettle)
	f.hook(func() { f.cfg.Peer.Handle(peer.ServiceSettleOpens, nil) })
	if f.holder != nil {
		if err := f.holder.Clean(addrs); err != nil {
			f.cfg.Logger.Warn("failed to remove floating addresses of the previous process; they will expire", "err", err)
		}
		f.hook(m.OnConns(f.clientsOf))
		f.hook(m.OnRelease(f.Release))
	}
	f.hook(m.OnIdentity(f.identityChanged))
	if f.holder != nil {
		f.wg.Go(func() {
			for f.configureWatchdog(); wait.Sleep(f.ctx, watchdogEvery); f.configureWatchdog() {
			}
		})
	}
	f.wg.Go(f.runGrace)
	f.wg.Go(f.runWitness)
	f.wg.Go(func() { _ = f.server.Serve() }) // Serve logs a listener's error itself
}

// watchdogEvery is how often the watchdog's configuration is refreshed, because the list
// of peers changes.
const watchdogEvery = 5 * time.Second

// configureWatchdog sends the current floating addresses to the watchdog process.
func (f *FrontEnd) configureWatchdog() {
	f.cfg.Watchdog(f.Held())
}

// addressFault records holderErr as a fault if the cluster has floating addresses.
func (f *FrontEnd) addressFault(some bool) {
	what := ""
	if f.holderErr != nil && some {
		what = f.holderErr.Error()
	}
	if f.cfg.Faults.Set(partAddresses, what) && what != "" {
		f.cfg.Logger.Error(partAddresses, "err", f.holderErr)
	}
}

func (f *FrontEnd) hook(cancel func()) { f.unhook = append(f.unhook, cancel) }

// Close stops serving. A front-end that must be replaced sends no
// more replies; any other finishes its requests first.
func (f *FrontEnd) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	for _, x := range f.floating() {
		x.reportConns(x.current())
	}
	f.mu.Lock()
	f.closing = true
	f.mu.Unlock()
	// The server waits for its calls, and those wait for their commands, so abort both at the
	// timeout. Close the connections first: a client that got an error reply would not retry on
	// another node.
	defer context.AfterFunc(ctx, func() {
		if f.server != nil {
			f.server.Abort()
		}
		if f.fs != nil {
			f.fs.Abort()
		}
	})()
	var faults []error
	own, prepared := f.own.Load(), false
	select {
	case <-f.obsolete:
		if own != nil {
			own.abandon()
		}
		if f.server != nil {
			f.server.Close()
		}
	default:
		if f.server != nil {
			for _, s := range f.Served() {
				s.Program.PrepareStop()
			}
			err := f.server.Shutdown(ctx)
			faults = append(faults, err)
			prepared = err == nil
		}
	}
	f.cancel()
	for _, v := range slices.Backward(f.unhook) {
		v()
	}
	f.wg.Wait()
	if own != nil {
		own.abandon()
	}
	if f.holder != nil {
		faults = append(faults, f.holder.Close())
	}
	// Only the node's own identity still reports its opens to fs.
	if prepared && f.retained.Load() == 0 {
		faults = append(faults, f.fs.Retire(ctx))
	} else if f.fs != nil {
		faults = append(faults, f.fs.Shutdown(ctx))
	}
	return errors.Join(faults...)
}

// stateKey derives the key of the MACs in stateids, which every front-end of the cluster can
// verify.
func stateKey(clusterKey [32]byte) [32]byte {
	return sha256.Sum256(append([]byte("hawser stateid\x00"), clusterKey[:]...))
}

func nonce() uint64 {
	var b [8]byte
	// crypto/rand.Read never fails.
	_, _ = rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}
