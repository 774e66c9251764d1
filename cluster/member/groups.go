package member

import (
	"cmp"
	"errors"
	"path/filepath"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
)

// openGroup opens this node's replica of a group, and rebuilds it if it is damaged.
// founders are the group's first voters if this data directory is one of them, or nil.
func (n *Node) openGroup(id cluster.GroupID, core fsm.Core, founders []group.Member) (*groupMember, error) {
	dir, log, ledger := n.groupDir(id), n.log.With("group", uint32(id)), n.replicas.ledger
	cfg := replica.Config{
		ID: id, Self: n.cfg.Self, Dir: dir, AsideDir: asideDir(n.cfg.Dir, id), Existed: ledger.Opened(id),
		Peer: n.cfg.Peer, Resolve: n.resolve, Others: ledger.Peers(), Level: n.Level,
		CompareEvery: cmp.Or(n.cfg.CompareEvery, time.Hour), Restart: n.cfg.Restart, Logger: log,
		Fault: func(err error) {
			n.valid.revoke()
			n.faults.Set(replicaFault(id), err)
		},
	}
	// Retries do not wait again: they would hold up the reconcile loop.
	if _, retry := n.replicas.tried.LoadOrStore(id, true); !retry {
		cfg.QuorumWait = quorumTimeouts * max(n.cfg.HeartbeatTimeout, time.Second)
	}
	volumes := 0
	if r, err := n.Registry(); err == nil {
		volumes = len(r.Kept())
	}
	cfg.OpenMachine = func(onCorrupt func(error)) (*fsm.Machine, error) {
		return fsm.Open(fsm.Options{
			Dir: filepath.Join(dir, "state"), Core: core, Logger: log, OnCorrupt: onCorrupt, OnUnknown: exitOnUnknown(log),
			Cache: n.replicas.cache, MemTableBytes: memTableBytes(n.cfg.CacheBytes, id, volumes),
		})
	}
	cfg.OpenGroup = func(machine *fsm.Machine, rebuilt bool) (*group.Group, error) {
		if rebuilt || cfg.Existed {
			return n.startRaft(id, machine, nil, "the replica is being rebuilt")
		}
		return n.startRaft(id, machine, founders, "the replica is new")
	}
	r, err := replica.Open(n.ctx, cfg)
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
func (n *Node) startRaft(id cluster.GroupID, machine *fsm.Machine, founders []group.Member, reason string) (*group.Group, error) {
	dir, log := n.groupDir(id), n.log.With("group", uint32(id))
	// An empty member may have acknowledged entries before, and the start of the log
	// that it receives may name an earlier node of the same name as the only voter.
	if applied, _ := machine.Applied(); applied == 0 && founders == nil {
		if err := group.AbstainIfEmpty(dir, n.cfg.LogStore, reason); err != nil {
			return nil, err
		}
	}
	if id == cluster.ClusterGroup {
		if err := n.checkRecovered(registry.View{Reader: machine.Reader()}); err != nil {
			return nil, err
		}
	}
	machine.Subscribe(func(uint64, []any) { n.poke() })
	silence := n.cfg.HeartbeatTimeout
	if id == cluster.ClusterGroup && n.cfg.TakeoverAfter/2 < silence {
		// Its followers wait once or twice as long for another leader. That one
		// is to be there when the addresses of the last one are due.
		silence = n.cfg.TakeoverAfter / 2
	}
	g, err := group.Open(group.Config{
		ID: id, Self: n.cfg.Self, Dir: dir, Log: n.cfg.LogStore, Peer: n.cfg.Peer,
		Resolve: n.resolve, Machine: machine, Logger: log,
		HeartbeatTimeout: silence, SnapshotInterval: snapshotEvery, SnapshotThreshold: n.cfg.SnapshotThreshold, TrailingLogs: n.cfg.TrailingLogs,
	})
	if err != nil || founders == nil {
		return g, err
	}
	if err := g.Bootstrap(founders); err != nil {
		return nil, errors.Join(err, g.Close())
	}
	return g, nil
}
