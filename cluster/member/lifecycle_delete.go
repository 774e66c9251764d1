package member

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/wait"
)

// A lifecycleRequest asks the leader of group 0 to delete, undelete or purge a volume. The
// leader's clock both starts and ends the retention period.
type lifecycleRequest struct {
	Do     string           `json:"do"`
	Volume cluster.VolumeID `json:"volume"`
	Keep   time.Duration    `json:"keep,omitempty"`
	Name   string           `json:"name,omitempty"`
}

// The values of lifecycleRequest.Do.
const (
	opDelete   = "delete"
	opUndelete = "undelete"
	opPurge    = "purge"
)

// submit runs the operation on the leader and returns the updated volume record.
func (vl *volumeLifecycle) submit(ctx context.Context, q lifecycleRequest) (v registry.Volume, err error) {
	if err := vl.locator.askLeader(ctx, request{Lifecycle: &q}, func() error { return vl.serve(ctx, q) }); err != nil {
		return v, err
	}
	r, err := vl.groups.RegistryAt(ctx)
	if err != nil {
		return v, err
	}
	v, _ = r.Volume(q.Volume)
	vl.notifyVolumes()
	vl.waitPropagated(ctx)
	vl.awaitFrontEnds(ctx, r)
	return v, nil
}

// mountTimeout bounds the wait for the other nodes' front-ends to follow a volume's record.
const mountTimeout = 10 * time.Second

// awaitFrontEnds waits until the other front-ends that are up have mounted or unmounted their volumes,
// which a node does only after it has applied a change. The change is made, so a timeout is ignored.
func (vl *volumeLifecycle) awaitFrontEnds(ctx context.Context, r registry.View) {
	ctx, cancel := context.WithTimeout(ctx, mountTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, node := range currentNodes(r) {
		if node.ID == vl.cfg.Self || !node.Roles.Has(registry.RoleNFS) {
			continue
		}
		wg.Go(func() { vl.awaitFrontEnd(ctx, node.ID) })
	}
	wg.Wait()
}

// mountBackoff spaces the requests to a front-end that has not answered.
var mountBackoff = wait.Backoff{First: 50 * time.Millisecond, Max: time.Second}

// awaitFrontEnd asks a node to follow the volumes' records until it has done so, or is no longer up.
// A node goes on serving clients when one of its connections breaks.
func (vl *volumeLifecycle) awaitFrontEnd(ctx context.Context, id cluster.NodeID) {
	backoff := mountBackoff
	for vl.health.view().Up[id] {
		addr, _ := vl.locator.resolve(id)
		_, err := vl.ask(ctx, addr, request{Mount: true})
		if err == nil || !backoff.Sleep(ctx) {
			return
		}
	}
}

// serveMount returns when this node's front-end has followed every change from before the call.
func (vl *volumeLifecycle) serveMount(ctx context.Context) error {
	if _, err := vl.groups.RegistryAt(ctx); err != nil {
		return err
	}
	vl.notifyVolumes()
	return nil
}

// propagationTimeout bounds the wait for the nodes that are up to apply a change.
const propagationTimeout = 3 * time.Second

// waitPropagated waits briefly until every node that is up has applied group 0 as far as
// this one. A node that lags longer loses its serving lease until it catches up.
func (vl *volumeLifecycle) waitPropagated(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	zero, err := vl.groups.group0()
	if err != nil {
		return
	}
	index := zero.group.Applied()
	_ = vl.groups.until(ctx, "all nodes to apply the change", func() bool {
		t := vl.health.view()
		for id, up := range t.Up {
			if up && t.Applied[id][cluster.ClusterGroup] < index {
				return false
			}
		}
		return true
	})
}

// serve executes a lifecycleRequest on the leader of group 0.
func (vl *volumeLifecycle) serve(ctx context.Context, q lifecycleRequest) error {
	r, err := vl.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	var body fsm.Body
	switch q.Do {
	case opDelete:
		body = &registry.DeleteVolume{ID: q.Volume, Keep: uint64(max(q.Keep, 0))}
	case opUndelete:
		if err := vl.waitClientsReleased(ctx, r, q.Volume); err != nil {
			return err
		}
		body = &registry.UndeleteVolume{ID: q.Volume, Name: q.Name}
	case opPurge:
		body = &registry.PurgeVolume{ID: q.Volume, Now: true}
	default:
		return cluster.EINVAL.Errorf("unknown volume operation %q", q.Do)
	}
	_, err = vl.groups.propose0(ctx, body)
	return lifecycleError(r, &q, err)
}

// waitClientsReleased waits until a deleted volume has no clientToRelease. Nothing
// would release its state after the volume is restored.
func (vl *volumeLifecycle) waitClientsReleased(ctx context.Context, r registry.View, id cluster.VolumeID) error {
	info, ok := r.Volume(id)
	if !ok || info.State != registry.VolumeDeleted {
		return nil
	}
	return vl.groups.until(ctx, fmt.Sprintf("the leader of volume %d to release client opens and locks", id), func() bool {
		if !vl.metadata.Holds(info.Pool) {
			s, err := vl.metadata.inspect(ctx, info)
			return err == nil && !s.Clients
		}
		v, err := vl.groups.Volume(id)
		if err != nil {
			return vl.groups.Purged(id)
		}
		_, some := v.clientToRelease()
		return !some
	})
}

// lifecycleError adds an explanation and a remedy to the error of a refused operation.
func lifecycleError(r registry.View, q *lifecycleRequest, err error) error {
	v, _ := r.Volume(q.Volume)
	name := v.Name
	if q.Name != "" {
		name = q.Name
	}
	switch {
	case errors.Is(err, cluster.ENOENT):
		return cluster.ENOENT.Errorf("volume %d not found", q.Volume)
	case errors.Is(err, cluster.ESTALE):
		return cluster.ESTALE.Errorf("volume %s (%d) is purged and cannot be restored", v.Name, q.Volume)
	case errors.Is(err, cluster.EEXIST):
		return cluster.EEXIST.Errorf("another volume is now named %s: restore this one with `hawser volume undelete %d --as NAME`", name, q.Volume)
	case errors.Is(err, cluster.ENOTEMPTY):
		return cluster.ENOTEMPTY.Errorf("volume %s is in a junction or contains one: find it with `hawser junction list`, and remove it first", v.Name)
	case errors.Is(err, cluster.EPERM):
		return cluster.EPERM.Errorf("volume %s is not deleted", v.Name)
	}
	return nameError("volume", name, registry.MaxVolumeName, err)
}
