package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/replication"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
)

// repairs keep the replica sets of the volumes that this node leads, and tell of
// those that others lead.
type repairs struct {
	n       *Node
	mu      sync.Mutex
	runners map[cluster.VolumeID]*repair.Runner
}

// repairEvery is how often a leader looks what is to be done.
const repairEvery = 250 * time.Millisecond

func newRepairs(n *Node) *repairs {
	return &repairs{n: n, runners: map[cluster.VolumeID]*repair.Runner{}}
}

// run keeps a volume's sets while this node leads it, until ctx ends.
func (r *repairs) run(ctx context.Context, v *member.Volume) {
	n := r.n
	x := repair.New(repair.Config{
		Volume: repaired{v}, Stores: pulled{n.data, v.Info.ID}, Look: r.look, Balance: r.balance,
		Codes:    func() []cluster.Code { return v.View().Codes() },
		Disks:    func() []cluster.DiskClass { return v.View().Disks() },
		Minimums: func() []cluster.Replication { return v.View().Minimums() },
		Parallel: n.conf.Repair.Parallel, Logger: n.log.With("volume", v.Name()),
	})
	r.mu.Lock()
	r.runners[v.Info.ID] = x
	r.mu.Unlock()
	x.Run(ctx, func() bool { return v.Group.IsLeader() && v.View().Formatted() }, repairEvery)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.runners, v.Info.ID)
}

// runner returns the runner of a volume, or nil if the volume is not open.
func (r *repairs) runner(id cluster.VolumeID) *repair.Runner {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.runners[id]
}

// volumes returns the volumes for replication checks; none while the stores are unknown.
func (r *repairs) volumes() (list []replication.Volume) {
	stores, ok := r.n.member.StoreViews(r.n.conf.Repair.After)
	if !ok {
		return nil
	}
	for _, v := range r.n.member.Volumes() {
		if v.View().Formatted() {
			list = append(list, replication.Volume{Volume: v, Stores: stores, Placement: r.n.data.placement, Repair: r.runner(v.Info.ID)})
		}
	}
	return list
}

// problems returns the replication problems of all volumes.
func (r *repairs) problems() (list []string) {
	for _, v := range r.volumes() {
		list = append(list, v.Problems()...)
	}
	return list
}

// look returns the stores as planning wants them.
func (r *repairs) look() (stores []repair.Store, ok bool) {
	views, ok := r.n.member.StoreViews(r.n.conf.Repair.After)
	for _, v := range views {
		stores = append(stores, repair.Store{
			ID: v.ID, Node: v.Node, Rack: v.Rack, Up: v.Up, Lost: v.Lost, Draining: v.Draining,
			// A store that is nearly full is for what its sets get anyway.
			Full: r.n.data.space.forRepair(&v), Capacity: v.Capacity, Disk: v.Disk,
		})
	}
	return stores, ok
}

// balance reports whether the stores are to be evened out now.
func (r *repairs) balance() bool {
	reg, err := r.n.member.Registry()
	return err == nil && now() < reg.RebalanceUntil()
}

// placeable waits until every volume has replica sets to write to.
func (n *Node) placeable(ctx context.Context) error {
	for {
		ready := true
		for _, v := range n.member.Volumes() {
			has := false
			for _, s := range v.View().ReplicaSets() {
				has = has || s.State == volume.Writable
			}
			ready = ready && has
		}
		if ready {
			return nil
		}
		if !pause(ctx, 10*time.Millisecond) {
			return fmt.Errorf("waiting for replica sets: a node with the role data must be up: %w", ctx.Err())
		}
	}
}

// repaired is a volume as repair sees it.
type repaired struct{ *member.Volume }

// Sets implements repair.Volume.
func (v repaired) Sets() (sets []repair.Set) {
	view := v.View()
	for _, s := range view.ReplicaSets() {
		sets = append(sets, repairSet(s, view.HasBlobs(s.ID)))
	}
	return sets
}

func repairSet(s volume.ReplicaSet, used bool) repair.Set {
	return repair.Set{
		ID: s.ID, Members: s.Members, Copies: s.Copies, Code: s.Code, Disk: s.Disk, Epoch: s.Epoch, State: repair.SetState(s.State), Used: used,
	}
}

// Blobs implements repair.Volume.
func (v repaired) Blobs(set cluster.ReplicaSetID, after cluster.BlobID, n int) (blobs []repair.Blob) {
	view := v.View()
	view.SetBlobs(set, after, func(id cluster.BlobID) bool {
		if b, ok := view.StoredBlob(id); ok {
			blobs = append(blobs, repair.Blob{ID: id, Len: b.Len, CRC: b.CRC})
		}
		return len(blobs) < n
	})
	return blobs
}

// PutSet implements repair.Volume.
func (v repaired) PutSet(ctx context.Context, s repair.Set) (repair.Set, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	put, err := v.Volume.PutSet(ctx, volume.ReplicaSet{
		ID: s.ID, Members: s.Members, Copies: s.Copies, Code: s.Code, Disk: s.Disk, Epoch: s.Epoch, State: volume.SetState(s.State),
	})
	if err != nil {
		return s, err
	}
	return repairSet(put, s.Used), nil
}

// pulled is the stores as repair reaches them, for one volume.
type pulled struct {
	data  *dataPath
	group cluster.GroupID
}

// List implements repair.Stores.
func (p pulled) List(ctx context.Context, id cluster.StoreID, after cluster.BlobKey, n int) ([]repair.Copy, error) {
	addr, _ := p.data.member.Addr(id)
	after.Group = p.group
	infos, err := p.data.client.List(ctx, addr, id, p.group, after, n)
	copies := make([]repair.Copy, len(infos))
	for i, x := range infos {
		copies[i] = repair.Copy{
			Blob: repair.Blob{ID: x.Key.Blob, Len: x.Len, CRC: x.CRC}, Shard: x.Key.Shard, Set: x.Meta.Set, Epoch: x.Meta.Epoch,
		}
	}
	return copies, err
}

// Pull implements repair.Stores. Stores that are down are not asked. It is urgent where
// one more loss would be one of data.
func (p pulled) Pull(ctx context.Context, to cluster.StoreID, b repair.Blob, set repair.Set, from []cluster.StoreID) (bool, error) {
	q := &blob.PullRequest{
		Key: cluster.BlobKey{Group: p.group, Blob: b.ID}, Meta: segment.Meta{Set: set.ID, Epoch: set.Epoch}, Len: b.Len, CRC: b.CRC, Renew: true,
	}
	for _, id := range from {
		if addr, up := p.data.member.Addr(id); up && len(q.Sources) < blob.MaxSources {
			q.Sources = append(q.Sources, blob.Source{Store: id, Addr: addr})
		}
	}
	if len(q.Sources) == 0 {
		return false, fmt.Errorf("no store that has blob %v can be reached: %w", b.ID, cluster.EAGAIN)
	}
	q.Urgent = set.Copies > 1 && len(q.Sources) == 1
	addr, _ := p.data.member.Addr(to)
	r, err := p.data.client.Pull(ctx, addr, to, q)
	return r.Copied, err
}

// PullShard implements repair.Stores. It is urgent like Pull.
func (p pulled) PullShard(ctx context.Context, to cluster.StoreID, b repair.Blob, set repair.Set, n uint8, from []cluster.StoreID) (bool, error) {
	there := 0
	for _, id := range from {
		if p.data.Up(id) {
			there++
		}
	}
	addr, _ := p.data.member.Addr(to)
	r, err := p.data.client.PullShard(ctx, addr, to, &blob.ShardRequest{
		Key:  cluster.BlobKey{Group: p.group, Blob: b.ID, Shard: n},
		Meta: segment.Meta{Set: set.ID, Epoch: set.Epoch}, Code: set.Code, Len: b.Len, CRC: b.CRC, From: from, Urgent: there <= int(set.Code.K),
	})
	return r.Copied, err
}

// makeShard gets a shard for a store of this node.
func (p *dataPath) makeShard(ctx context.Context, q *blob.ShardRequest, dst []byte, pay func(int) error) error {
	c := placement.Coded{Blob: q.Key.Blob, Len: q.Len, Code: q.Code, Members: q.From}
	err := p.placement.Shard(ctx, q.Key.Group, c, q.CRC, int(q.Key.Shard)-1, dst, pay)
	if errors.Is(err, cluster.EIO) { // others are damaged: this store is not
		return fmt.Errorf("%v: %w", err, cluster.ECORRUPT)
	}
	return err
}

// What another node is asked about the volume whose group it leads.
const (
	askStatus  = 1
	askPreview = 2
)

// handle answers another node's question about a volume: the group's.
func (r *repairs) handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	if len(req.Head) != 1 {
		return peer.Reply{}, cluster.EINVAL
	}
	a, err := r.answer(ctx, req.Group, req.Head[0])
	if err != nil {
		return peer.Reply{}, err
	}
	body, err := json.Marshal(a)
	return peer.Reply{Body: [][]byte{body}}, err
}

// A repairAnswer is what the leader says.
type repairAnswer struct {
	Status  repair.Status `json:"status"`
	Preview []repair.Move `json:"preview,omitempty"`
}

func (r *repairs) answer(ctx context.Context, id cluster.VolumeID, what byte) (a repairAnswer, err error) {
	x := r.runner(id)
	if x == nil {
		return a, fmt.Errorf("volume %d is not open here: %w", id, cluster.EAGAIN)
	}
	// The answer must reflect a drain that another node has just acknowledged.
	read, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	if _, err := r.n.member.RegistryAt(read); err != nil {
		return a, fmt.Errorf("reading the state of the stores: %w", err)
	}
	if a.Status = x.Status(); what == askPreview {
		a.Preview = x.Preview(ctx)
	}
	return a, nil
}

// leaderWait is how long a question waits for a volume's group to have a leader that
// answers: elections take less.
const leaderWait = 10 * time.Second

// ask asks the leader of a volume's group. While there is none, or it can't be reached,
// it waits, but no longer than leaderWait.
func (r *repairs) ask(ctx context.Context, v *member.Volume, what byte) (a repairAnswer, err error) {
	wait, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	for {
		a, err = r.askOnce(ctx, v, what)
		if err == nil && !a.Status.Leads {
			err = fmt.Errorf("the leader of volume %s has not started repair yet: %w", v.Name(), cluster.EAGAIN)
		}
		if !errors.Is(err, cluster.EAGAIN) && !errors.Is(err, peer.ErrUnreachable) && !errors.Is(err, peer.ErrConnection) {
			return a, err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-wait.Done():
			return a, err
		}
	}
}

func (r *repairs) askOnce(ctx context.Context, v *member.Volume, what byte) (a repairAnswer, err error) {
	if v.Group.IsLeader() {
		return r.answer(ctx, v.Info.ID, what)
	}
	id, ok := v.Group.Leader()
	reg, err := r.n.member.Registry()
	if err != nil || !ok {
		return a, fmt.Errorf("volume %s has no leader: a majority of its voters must be up: %w", v.Name(), cluster.EAGAIN)
	}
	node, _ := reg.Node(id)
	resp, err := r.n.peer.Call(ctx, node.PeerAddr, peer.ServiceRepair, v.Info.ID, []byte{what})
	if err != nil {
		return a, fmt.Errorf("asking node %s, which leads volume %s: %w", id, v.Name(), err)
	}
	defer resp.Release()
	return a, json.Unmarshal(resp.Body, &a)
}
