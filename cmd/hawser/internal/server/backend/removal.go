package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/replication"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/impact"
	"github.com/hawserfs/hawser/internal/wait"
)

// removalService drains and removes nodes and stores, and predicts what their loss would do.
// Any store can hold the data of any volume, so each prediction needs an answer from every pool.
type removalService struct {
	member    *member.Node
	routed    *api.Endpoints
	repairs   *jobs.Repairs
	disks     *disk.Service
	lostAfter func() time.Duration // repair.after
}

// openWait is how long a safety check waits for this node to open every volume.
const openWait = 15 * time.Second

// clusterState takes a current snapshot, with the volumes of this node's pool.
func (svc *removalService) clusterState(ctx context.Context) (*impact.Cluster, error) {
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return nil, err
	}
	// A volume that is not open yet would seem to need no store.
	opening, cancel := context.WithTimeout(ctx, openWait)
	defer cancel()
	if err := svc.member.Ready(opening); err != nil {
		return nil, err
	}
	views, ok := svc.verifiedStores(ctx)
	if !ok {
		return nil, cluster.EAGAIN.Errorf("the health of the other nodes is not known yet; retry shortly")
	}
	p := &impact.Cluster{Stores: map[cluster.StoreID]member.StoreView{}, CutOff: svc.member.CutOffWithout}
	for _, v := range views {
		p.Stores[v.ID] = v
	}
	for _, v := range svc.member.Volumes() {
		// A forced removal must get an answer in time from a pool that has lost its quorum.
		if err := whileInVolume(ctx, v, v.Sync); err != nil {
			return nil, fmt.Errorf("volume %s: %w", v.Name(), err)
		}
		p.AddData(v)
	}
	p.Status = svc.member.Status()
	return p, nil
}

// censusWait is how long a safety check waits for the census of a store that has just returned.
const censusWait = 5 * time.Second

// verifiedStores returns the stores once none that is up is unverified, or after censusWait.
func (svc *removalService) verifiedStores(ctx context.Context) ([]member.StoreView, bool) {
	ctx, cancel := context.WithTimeout(ctx, censusWait)
	defer cancel()
	for {
		views, ok := svc.member.StoreViews(svc.lostAfter())
		pending := slices.ContainsFunc(views, func(v member.StoreView) bool { return v.Up && v.Unverified })
		if !pending || !wait.Sleep(ctx, 50*time.Millisecond) {
			return views, ok
		}
	}
}

// SafeToStop lists what would become unavailable if a node stopped now.
func (svc *removalService) SafeToStop(ctx context.Context, name string) (api.Consequences, error) {
	return svc.outagesIfStopped(ctx, impact.Node(cluster.NodeID(name)))
}

// RackSafeToStop lists what would become unavailable if all nodes of a rack stopped now.
func (svc *removalService) RackSafeToStop(ctx context.Context, name string) (api.Consequences, error) {
	return svc.outagesIfStopped(ctx, impact.Rack(name))
}

func (svc *removalService) outagesIfStopped(ctx context.Context, d impact.Domain) (api.Consequences, error) {
	p, err := svc.clusterState(ctx)
	if err != nil {
		return api.Consequences{}, err
	}
	if _, err := d.Find(p.Status.Nodes); err != nil {
		return api.Consequences{}, err
	}
	volumes := svc.repairs.Volumes()
	p.AddPolicies(volumes)
	p.Sets = slices.DeleteFunc(p.Sets, p.IsGivenUp)
	outage := p.Without(d)
	err = outage.ConfirmWrites(ctx, volumes)
	return api.Consequences{Reasons: outage.Reasons()}, err
}

// CheckDrain lists the volumes that a drain would leave with too few stores for min_copies.
func (svc *removalService) CheckDrain(ctx context.Context, req api.DrainCheck) (c api.Consequences, err error) {
	drained := replication.Store(req.Store)
	if req.Node != "" {
		drained = replication.OnNode(cluster.NodeID(req.Node))
	}
	c.Reasons, err = replication.BlockedByRemoval(ctx, svc.repairs.Volumes(), drained)
	return c, err
}

// mayDrain refuses a drain that would block writes in some pool.
func (svc *removalService) mayDrain(ctx context.Context, req api.DrainCheck) error {
	c, err := svc.routed.CheckDrain(ctx, req)
	blocked := c.Reasons
	if err == nil && len(blocked) > 0 {
		err = cluster.EINVAL.Errorf("refused: %s. Add a node or a disk, or lower min_copies with `hawser class set --convert`", strings.Join(blocked, "; "))
	}
	return err
}

// DrainNode starts or cancels moving a node's addresses and data to other nodes.
func (svc *removalService) DrainNode(ctx context.Context, req api.NodeRequest) error {
	if !req.Undo {
		if err := svc.mayDrain(ctx, api.DrainCheck{Node: req.Node}); err != nil {
			return err
		}
	}
	return svc.member.DrainNode(ctx, cluster.NodeID(req.Node), !req.Undo)
}

// RemoveNode removes a node permanently. Unless req.Force is set, it refuses while the cluster
// needs the node.
func (svc *removalService) RemoveNode(ctx context.Context, req api.NodeRequest) (c api.Consequences, err error) {
	err = svc.member.RemoveNodeIf(ctx, cluster.NodeID(req.Node), func() (err error) {
		if c, err = svc.routed.NodeNeeded(ctx, req.Node); err != nil {
			return unchecked(&c, req.Force, err)
		}
		return refused(c, req.Force, "hawser node drain "+req.Node)
	})
	return c, err
}

// unchecked returns the outcome of a removal whose check has failed with err. A forced one goes
// ahead, because the nodes and disks of a pool that is lost must be removable.
func unchecked(c *api.Consequences, force bool, err error) error {
	if !force || errors.Is(err, cluster.ENOENT) {
		return err
	}
	c.Reasons = append(c.Reasons, "not every volume was checked: "+strings.ReplaceAll(err.Error(), "\n", "; "))
	return nil
}

// unknownData describes the volumes whose data may be on any store, because no node can tell.
func (svc *removalService) unknownData() (reasons []string) {
	for _, v := range orphanedVolumes(svc.member) {
		reasons = append(reasons, fmt.Sprintf("volume %s may have data there, and has no replica that could tell", v.Title()))
	}
	r, err := svc.member.Registry()
	if err != nil {
		return reasons
	}
	for _, v := range r.Kept() {
		if rec := r.Recovery(v.ID); !v.Orphaned() && len(rec.Rivals()) > 0 {
			reasons = append(reasons, fmt.Sprintf("a kept replica of volume %s may have data there, which no drain moves: settle its recovery with `hawser pool recover %s`", v.Title(), registry.PoolTitle(v.Pool)))
		}
	}
	return reasons
}

// NodeNeeded lists what the removal of a node would lose.
func (svc *removalService) NodeNeeded(ctx context.Context, name string) (c api.Consequences, err error) {
	p, err := svc.clusterState(ctx)
	if err != nil {
		return c, err
	}
	node := cluster.NodeID(name)
	if _, err := impact.Node(node).Find(p.Status.Nodes); err != nil {
		return c, err
	}
	blocked, err := replication.BlockedByRemoval(ctx, svc.repairs.Volumes(), replication.OnNode(node))
	if err != nil {
		return c, err
	}
	c.Reasons = slices.Concat(p.NodeRemoval(node), blocked, svc.unknownData())
	return c, nil
}

// DrainDisk starts or cancels moving a store's data to other stores.
func (svc *removalService) DrainDisk(ctx context.Context, req api.DiskRequest) error {
	if !req.Undo {
		if err := svc.mayDrain(ctx, api.DrainCheck{Store: req.Store}); err != nil {
			return err
		}
	}
	return svc.member.DrainStore(ctx, req.Store, !req.Undo)
}

// DiskNeeded lists what the removal of a store would lose.
func (svc *removalService) DiskNeeded(ctx context.Context, req api.DiskRequest) (c api.Consequences, err error) {
	p, err := svc.clusterState(ctx)
	if err != nil {
		return c, err
	}
	if _, known := p.Stores[req.Store]; !known {
		return c, cluster.ENOENT.Errorf("there is no disk %d: `hawser status` lists them", req.Store)
	}
	blocked, err := replication.BlockedByRemoval(ctx, svc.repairs.Volumes(), replication.Store(req.Store))
	if err != nil {
		return c, err
	}
	c.Reasons = slices.Concat(p.DiskRemoval(req.Store), blocked, svc.unknownData())
	return c, nil
}

// RemoveDisk removes a store permanently. Unless req.Force is set, it refuses while the cluster
// needs the store. If the store is on this node, it returns once the store is closed.
func (svc *removalService) RemoveDisk(ctx context.Context, req api.DiskRequest) (c api.Consequences, err error) {
	err = svc.member.RemoveStoreIf(ctx, req.Store, func() (err error) {
		c, err = svc.routed.DiskNeeded(ctx, req)
		open := openStore(svc.member.Status().Stores, req.Store)
		c.Node, c.Path, c.StoreDevice = open.Node, open.Path, open.StoreDevice
		if err != nil {
			return unchecked(&c, req.Force && hasPools(svc.member), err)
		}
		return refused(c, req.Force, fmt.Sprint("hawser disk drain ", req.Store))
	})
	if err == nil {
		svc.awaitClosed(ctx, req.Store)
	}
	return c, err
}

func (svc *removalService) awaitClosed(ctx context.Context, id cluster.StoreID) {
	r, err := svc.member.Registry()
	if err != nil {
		return
	}
	if record, ok := r.Store(id); ok {
		svc.disks.AwaitClosed(ctx, record.UUID)
	}
}

// openStore returns a store if it is open and no other store claims its directory, and otherwise zero.
func openStore(stores []member.StoreStatus, id cluster.StoreID) member.StoreStatus {
	for _, s := range stores {
		shared := slices.ContainsFunc(stores, func(o member.StoreStatus) bool { return o.ID != id && o.Node == s.Node && o.Path == s.Path })
		if s.ID == id && s.Path != "" && !shared && (s.Up || s.State == registry.StoreFailed.String()) {
			return s
		}
	}
	return member.StoreStatus{}
}

// refused returns an error if a removal has consequences and is not forced.
func refused(c api.Consequences, force bool, first string) error {
	if len(c.Reasons) == 0 || force {
		return nil
	}
	return cluster.ENOTEMPTY.Errorf("refused: %s. Drain it first (`%s`, then `hawser repair status` until it is done), or override with --force",
		strings.Join(c.Reasons, "; "), first)
}
