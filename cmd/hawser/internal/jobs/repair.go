package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/replication"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// Repairs runs repair for the volumes that this node leads, and queries the leaders of the
// others.
type Repairs struct {
	cfg        *Config
	collectors *Collectors
	runners    active[cluster.VolumeID, repair.Runner]
	tracker    storeTracker
}

// repairEvery is the interval at which Poll looks for work.
const repairEvery = 250 * time.Millisecond

// storesAge is how old the stores that Poll uses may be, for each store of the cluster. So the cost
// of reading them does not grow with their number.
const storesAge = 500 * time.Microsecond

// putTimeout bounds one command that changes replica sets.
const putTimeout = 10 * time.Second

// run maintains a volume's replica sets while this node leads it, until ctx ends.
func (r *Repairs) run(ctx context.Context, v *member.Volume) {
	cfg := r.cfg
	sets := adapter.NewSetCache(v.View)
	stopListening := v.Machine.Listen(sets.Event)
	defer stopListening()
	rooms, forget := r.collectors.newRooms(v.Info.ID)
	defer forget()
	x := repair.New(repair.Config{
		Volume: repairVolume{Volume: v, RepairView: v.View, Ledger: cfg.ledger(v)},
		Stores: adapter.RepairStores{Blobs: cfg.Data.Blobs, Group: v.Info.ID, Up: cfg.Data.Up, Readable: cfg.Data.Readable},
		Look:   r.Stores, Balance: r.balance, Version: v.Group.Applied, SetsVersion: sets.Version, Seed: uint64(v.Info.ID),
		Rooms:   rooms,
		Resizer: r.resizer(v), Samples: adapter.RepairView(v.View).Samples,
		PutSets: func(ctx context.Context, sets []repair.Set) error { return r.putSets(ctx, v, sets) },
		Demands: func() repair.Input {
			view := v.View()
			return repair.Input{Codes: view.Codes(), Disks: view.Disks(), Minimums: view.Minimums(), Bytes: view.Usage().Bytes}
		},
		Parallel: func() int { return cfg.Tuning().RepairParallel }, Logger: cfg.Logger.With("volume", v.Name()),
	})
	defer r.runners.add(v.Info.ID, x)()
	// Creating a volume waits for the first plan, so start it right after the format.
	for range 100 {
		if v.View().Formatted() || !wait.Sleep(ctx, 10*time.Millisecond) {
			break
		}
	}
	leads := func() bool { return v.Group.IsLeader() && v.View().Formatted() }
	var resizing sync.WaitGroup
	defer resizing.Wait()
	resizing.Go(func() { cfg.runOn(ctx, v, x.ResizeJob(leads)) })
	cfg.runOn(ctx, v, x.Job(leads, time.Minute)) // see Poll
}

// resizer returns repair.Config.Resizer.
func (r *Repairs) resizer(v *member.Volume) adapter.Resizer {
	propose := func(ctx context.Context, c fsm.Body) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, putTimeout)
		defer cancel()
		return v.CommitAsLeader(ctx, c)
	}
	return adapter.Resizer{View: v.View, Propose: propose}
}

// putSets implements repair.Config.PutSets.
func (r *Repairs) putSets(ctx context.Context, v *member.Volume, sets []repair.Set) error {
	for batch := range slices.Chunk(sets, volume.MaxSetBatch) {
		records := make([]volume.ReplicaSet, len(batch))
		for i, s := range batch {
			records[i] = adapter.SetRecord(s)
		}
		putting, cancel := context.WithTimeout(ctx, putTimeout)
		err := v.PutSets(putting, records)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// Poll wakes the runners that have work, until ctx ends. It reads the stores once for all, and
// only if this node leads a volume.
func (r *Repairs) Poll(ctx context.Context) {
	var stores []repair.Store
	var read time.Time
	for wait.NextTick(ctx, repairEvery) {
		now, balancing := time.Now(), r.balance()
		// This node can still lead a volume that has moved to another pool.
		for id, x := range r.runners.byID() {
			v, err := r.cfg.Member.Volume(id)
			if err != nil {
				continue
			}
			leads := v.Group.IsLeader()
			if leads && now.Sub(read) > time.Duration(len(stores))*storesAge {
				stores, _ = r.Stores() // a runner that wakes checks that they are known
				read = now
			}
			x.Poll(leads, stores, balancing)
		}
	}
}

// Runner returns the runner of a volume, or nil if the volume is not open.
func (r *Repairs) Runner(id cluster.VolumeID) *repair.Runner { return r.runners.get(id) }

// Volumes returns the volumes for replication checks; none while the stores are unknown.
func (r *Repairs) Volumes() (list []replication.Volume) {
	stores, ok := r.cfg.Member.StoreViews(r.cfg.Tuning().LostAfter)
	if !ok {
		return nil
	}
	settings, err := r.cfg.Member.Registry()
	paused := err == nil && settings.DeletionsPaused()
	for _, v := range r.cfg.Member.Volumes() {
		if v.View().Formatted() {
			list = append(list, replication.Volume{
				Volume: v, Stores: stores, Placement: r.cfg.Data.Placement, Repair: r.Runner(v.Info.ID), Returning: r.cfg.Data.Returning.Expected,
				DeletionsPaused: paused,
			})
		}
	}
	return list
}

// Problems returns the replication problems of all volumes.
func (r *Repairs) Problems() (list problem.List) {
	for _, v := range r.Volumes() {
		list = append(list, v.Problems()...)
	}
	return list
}

// Stores returns the input for repair plans; ok is false while the stores' state is
// unknown.
func (r *Repairs) Stores() (stores []repair.Store, ok bool) {
	lostAfter := r.cfg.Tuning().LostAfter
	views, ok := r.cfg.Member.StoreViews(lostAfter)
	stores = r.cfg.Data.Space.RepairStores(views)
	reported := !slices.ContainsFunc(views, func(v member.StoreView) bool { return v.Unreported && v.Up })
	r.tracker.update(stores, reported, lostAfter, func() storeCount { return countSets(r.cfg.Member, stores) })
	return stores, ok
}

// CheckDisks returns EINVAL if the blobs of a class cannot be placed, or if its disk class would reduce their redundancy.
func (r *Repairs) CheckDisks(c cluster.Class) error {
	if c.Code.IsZero() && c.Disk == cluster.AnyDisk && c.MinCopies == 0 {
		return nil
	}
	stores, ok := r.Stores()
	if !ok {
		return cluster.EAGAIN.Errorf("the state of the disks is not known yet; retry shortly")
	}
	if err := repair.MinCopiesFit(stores, c.Replication()); err != nil {
		return err
	}
	if err := repair.DisksFit(stores, c.Disk, c.Copies); err != nil || c.Code.IsZero() {
		return err
	}
	err := repair.CodeFits(repair.OfClass(stores, c.Disk), c.Code)
	if err != nil && c.Disk != cluster.AnyDisk {
		err = fmt.Errorf("on disks of class %v: %w", c.Disk, err)
	}
	return err
}

// balance implements repair.Config.Balance.
func (r *Repairs) balance() bool { return r.tracker.shouldBalance() && !r.BalancingPaused() }

// BalancingPaused reports whether an administrator has paused balancing, or may have.
func (r *Repairs) BalancingPaused() bool {
	reg, err := r.cfg.Member.Registry()
	return err != nil || reg.RebalanceUntil() == registry.RebalancePaused
}

// repairVolume implements repair.Volume.
type repairVolume struct {
	*member.Volume
	adapter.RepairView
	repair.Ledger
}

// PutSet implements repair.Volume.
func (v repairVolume) PutSet(ctx context.Context, s repair.Set) (repair.Set, error) {
	ctx, cancel := context.WithTimeout(ctx, putTimeout)
	defer cancel()
	put, err := v.Volume.PutSet(ctx, adapter.SetRecord(s))
	if err != nil {
		return s, err
	}
	s.ID, s.Epoch = put.ID, put.Epoch
	return s, nil
}

// The queries that a node can send to a volume's leader.
const (
	QueryStatus  = 1
	QueryPreview = 2
)

// Handle serves peer.ServiceRepair.
func (r *Repairs) Handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	if len(req.Head) != 1 {
		return peer.Reply{}, cluster.EINVAL
	}
	return req.ServeJSON(ctx, func(ctx context.Context, _ peer.NoBody) (RepairReply, error) {
		return r.answer(ctx, req.Group, req.Head[0])
	})
}

// RepairReply is a leader's response to QueryStatus or QueryPreview.
type RepairReply struct {
	Status  repair.Status `json:"status"`
	Preview []repair.Move `json:"preview,omitempty"`
}

func (r *Repairs) answer(ctx context.Context, id cluster.VolumeID, what byte) (a RepairReply, err error) {
	x := r.Runner(id)
	if x == nil {
		return a, cluster.EAGAIN.Errorf("volume %d is not open on this node", id)
	}
	// The answer must reflect a drain that another node has just acknowledged.
	read, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	if _, err := r.cfg.Member.RegistryAt(read); err != nil {
		return a, fmt.Errorf("reading the state of the disks: %w", err)
	}
	if a.Status = x.Status(); what == QueryPreview {
		isEven := !r.tracker.shouldBalance()
		a.Preview = slices.DeleteFunc(x.Preview(ctx), func(m repair.Move) bool { return isEven && m.Reason == repair.Balance })
	}
	a.Status.Shorten(maxWaits)
	return a, nil
}

// maxWaits keeps a leader's response below peer.MaxBody.
const maxWaits = 4096

// leaderWait is how long a query waits for a volume's leader to respond. It is longer than an
// election.
const leaderWait = 10 * time.Second

// Ask queries a volume's leader. It retries for up to leaderWait while no leader responds.
func (r *Repairs) Ask(ctx context.Context, v *member.Volume, what byte) (a RepairReply, err error) {
	retrying, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	for {
		a, err = r.askOnce(ctx, v, what)
		if err == nil && !a.Status.Leads {
			err = cluster.EAGAIN.Errorf("the leader of volume %s has not started repair yet", v.Name())
		}
		transient := errors.Is(err, cluster.EAGAIN) || errors.Is(err, peer.ErrUnreachable) || errors.Is(err, peer.ErrConnection)
		if !transient || !wait.Sleep(retrying, 50*time.Millisecond) {
			return a, err
		}
	}
}

func (r *Repairs) askOnce(ctx context.Context, v *member.Volume, what byte) (a RepairReply, err error) {
	if v.Group.IsLeader() {
		return r.answer(ctx, v.Info.ID, what)
	}
	id, ok := v.Group.Leader()
	reg, err := r.cfg.Member.Registry()
	if err != nil || !ok {
		return a, cluster.EAGAIN.Errorf("volume %s has no leader: a majority of its voters must be up", v.Name())
	}
	node, _ := reg.Node(id)
	a, err = r.cfg.Peer.CallJSON[RepairReply](ctx, peer.Target{Addr: node.PeerAddr, Service: peer.ServiceRepair, Group: v.Info.ID, Head: []byte{what}}, peer.NoBody{})
	if err != nil {
		return a, fmt.Errorf("querying node %s, the leader of volume %s: %w", id, v.Name(), err)
	}
	return a, nil
}
