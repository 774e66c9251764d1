package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
)

// groupOpener opens, bootstraps and rebuilds the replicas on this node.
type groupOpener struct {
	*env
	faults   *Faults
	replicas *replicas
	lease    *servingLease
	local    *nodeFile
	groups   *groupSet
	locator  *locator
	recovery *recoveryGuard
	space    *spaceWatch
	speed    *speedWatch

	heartbeats *group.Heartbeats
}

// openGroup opens this node's replica of a group, and rebuilds it if it is damaged.
// founders are the group's first voters if this data directory is one of them, or nil.
func (op *groupOpener) openGroup(id, channel cluster.GroupID, core fsm.Core, founders []group.Member) (*groupMember, error) {
	dir, log, ledger := op.groupDir(id), op.log.With("group", uint32(id)), op.replicas.ledger
	cfg := replica.Config{
		ID: id, Self: op.cfg.Self, Dir: dir, AsideDir: asideDir(op.cfg.Dir, id), Existed: ledger.Opened(id), Log: op.cfg.LogStore,
		Peer: op.cfg.Peer, Channel: channel, Resolve: op.locator.resolve, Others: ledger.Peers(),
		CompareEvery: cmp.Or(op.cfg.CompareEvery, time.Hour), Restart: op.cfg.Restart, Logger: log,
		OthersCanElect:  func(ctx context.Context) bool { return op.othersCanElect(ctx, id) },
		OthersAreIntact: func(ctx context.Context, members []group.Member) bool { return op.othersAreIntact(ctx, id, members) },
		Sick:            func(err error) { op.faults.Set(fmt.Sprintf("reading group %d", id), err) },
		Fault: func(err error) {
			op.lease.revoke()
			op.faults.Set(replicaFault(id), err)
		},
	}
	// Retries do not wait again: they would hold up the reconcile loop.
	if _, retry := op.replicas.tried.LoadOrStore(id, true); !retry {
		cfg.QuorumWait = quorumTimeouts * max(op.cfg.HeartbeatTimeout, time.Second)
	}
	volumes := 0
	if r, err := op.groups.Registry(); err == nil {
		volumes = len(volumesOf(r, r.NodePool(op.cfg.Self)))
	}
	cfg.OpenMachine = func(o fsm.Options) (*fsm.Machine, error) {
		o.Dir, o.FS = filepath.Join(dir, "state"), op.cfg.StateFS
		o.Core, o.Logger, o.OnUnknown = core, log, exitOnUnknown(log)
		o.Cache, o.MemTableBytes = op.replicas.cache, memTableBytes(op.replicas.cache.Size(), id, volumes)
		o.Urgent = id == cluster.ClusterGroup // failovers must not wait for the clients' reads
		return fsm.Open(o)
	}
	cfg.OpenGroup = func(machine *fsm.Machine, rebuilt bool) (*group.Group, error) {
		if rebuilt || cfg.Existed {
			return op.startRaft(id, channel, machine, nil, "the replica is being rebuilt")
		}
		return op.startRaft(id, channel, machine, founders, "the replica is new")
	}
	r, err := replica.Open(op.ctx, cfg)
	if err != nil {
		return nil, err
	}
	m := &groupMember{group: r.Group, machine: r.Machine, replica: r}
	if err := ledger.SetOpened(id); err != nil {
		return nil, errors.Join(err, m.close())
	}
	return m, nil
}

// startRaft starts the Raft member over machine. An empty member bootstraps with
// founders. If there are none, it abstains from elections for the given reason.
func (op *groupOpener) startRaft(id, channel cluster.GroupID, machine *fsm.Machine, founders []group.Member, reason string) (*group.Group, error) {
	dir := op.groupDir(id)
	// An empty member may have acknowledged entries before, and the start of the log
	// that it receives may name an earlier node of the same name as the only voter.
	if applied, _ := machine.Applied(); applied == 0 && founders == nil {
		if err := group.AbstainIfEmpty(dir, op.cfg.LogStore, reason); err != nil {
			return nil, err
		}
	}
	if id == cluster.ClusterGroup {
		if err := op.recovery.checkRecovered(registry.View{Reader: machine.Reader()}); err != nil {
			return nil, err
		}
	}
	machine.Listen(func(_ uint64, events []fsm.Event) {
		if id == cluster.ClusterGroup && slices.ContainsFunc(events, mayReplaceGroup) {
			op.groups.retireReplaced(registry.View{Reader: machine.Reader()})
		}
		if slices.ContainsFunc(events, needsReconcile) {
			op.groups.wakeReconciler()
		}
	})
	silence := op.cfg.HeartbeatTimeout
	if id == cluster.ClusterGroup && op.cfg.TakeoverAfter/2 < silence {
		// Followers campaign after one to two timeouts. A new leader should be in place when the
		// old leader's addresses are due to fail over.
		silence = op.cfg.TakeoverAfter / 2
	}
	g, err := group.Open(group.Config{
		ID: id, Channel: channel, Self: op.cfg.Self, Dir: dir, Log: op.cfg.LogStore, Peer: op.cfg.Peer, Leases: op.leaseConfig(id, machine),
		Resolve: op.locator.resolve, Machine: machine, Logger: op.log, // Open adds the group key
		Runner: op.cfg.Runner, HeartbeatTimeout: silence, SnapshotInterval: snapshotEvery, SnapshotThreshold: op.cfg.SnapshotThreshold, TrailingLogs: op.cfg.TrailingLogs,
		// The timeout of group 0 differs, so its voters would share no call.
		Heartbeats: op.heartbeats, QuiesceOnlyNonVoters: id == cluster.ClusterGroup, Budget: op.logBudget, WriteFault: op.cfg.WriteFault,
		TimeOfDay: op.Now,
		OnApply:   op.cfg.OnApply,
		Admit:     func(cmd []byte) error { return cmp.Or(op.checkLevel(machine, cmd), op.checkSpace(id, machine, cmd)) },
	})
	if err != nil || founders == nil {
		return g, err
	}
	if err := g.Bootstrap(founders); err != nil {
		return nil, errors.Join(err, g.Close())
	}
	return g, nil
}

// checkLevel refuses a command that the cluster's feature level does not allow. Every
// proposal of this node passes through it.
func (op *groupOpener) checkLevel(machine *fsm.Machine, cmd []byte) error {
	if op.local.Level() < op.cfg.oldestLevel() {
		return admitBelowLevel(cmd)
	}
	err := machine.CheckLevel(cmd, op.local.Level())
	if err == nil {
		return nil
	}
	// The node file follows the registry after a short delay.
	if r, regErr := op.groups.Registry(); regErr == nil {
		return machine.CheckLevel(cmd, max(r.Level(), op.local.Level()))
	}
	return err
}

// checkSpace refuses a command that makes a volume grow while node.data is too full for that.
// What space remains is for the commands that free some.
func (op *groupOpener) checkSpace(id cluster.GroupID, machine *fsm.Machine, cmd []byte) error {
	if id != cluster.ClusterGroup && op.space.blocks(id) && (volume.View{Reader: machine.Reader()}).Grows(cmd) {
		return ErrMetadataFull
	}
	return nil
}

// needsReconcile is false for the events that ordinary file operations emit.
func needsReconcile(event fsm.Event) bool {
	switch event.(type) {
	case volume.EventChanged, volume.EventUnlinked, volume.EventUnlocked, volume.EventReapable:
		return false
	}
	return true
}

// leaseConfig returns the read lease settings of a group. Group 0 has no read leases.
func (op *groupOpener) leaseConfig(id cluster.GroupID, machine *fsm.Machine) *group.LeaseConfig {
	if id == cluster.ClusterGroup {
		return nil
	}
	return &group.LeaseConfig{
		// Every commit waits for the holders of leases, so a slow node takes none.
		Enabled: func() bool { return op.cfg.ReadLeases && !op.speed.slow() },
		Effect:  volume.Effect,
		Resolve: volume.View{Reader: machine.Reader()}.Resolve,
	}
}

// openZero opens group 0 here, unless it is open, and bootstraps it on the
// founder.
func (op *groupOpener) openZero() error {
	if _, err := op.groups.group0(); err == nil {
		return nil
	}
	if err := op.locator.checkNotClone(); err != nil {
		return err
	}
	var founders []group.Member
	id := op.local.get()
	if id.mayFound() && !hasVolumeReplicas(op.cfg.Dir) {
		founders = []group.Member{{ID: op.cfg.Self, Voter: true}}
	}
	m, err := op.openGroup(cluster.ClusterGroup, cluster.ClusterGroup, registry.New(), founders)
	if err != nil {
		return err
	}
	if id.Founder && !id.Founded {
		if err := op.local.update(func(id *identity) { id.Founded = true }); err != nil {
			return errors.Join(err, m.close())
		}
	}
	m.replica.Start(op.ctx, &op.wg)
	op.groups.addZero(m)
	return nil
}
