package member

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
	"github.com/hawserfs/hawser/internal/runner"
)

// volumeLifecycle creates, opens, deletes, restores and purges volumes.
type volumeLifecycle struct {
	*env
	faults   *Faults
	replicas *replicas
	local    *nodeFile
	groups   *groupSet
	locator  *locator
	opener   *groupOpener
	front    *frontEnd
	health   *health
	metadata *Metadata
	gate     *fenceGate
	lease    *servingLease
	keeper   *keeper

	records volumeRecords

	mu      sync.Mutex
	removed map[cluster.VolumeID]bool // purged volumes whose local removal has begun
}

// format creates the root directory of a new volume.
func (vl *volumeLifecycle) format(v *Volume) error {
	return vl.step("formatting a volume", func(ctx context.Context) error {
		c := formatCommand(v.Info)
		c.OneOrder, c.Traces = true, vl.local.Level() < volume.FeatureDropTraces.Level
		_, err := propose(ctx, v.Group, c)
		return err
	})
}

func formatCommand(info registry.Volume) *volume.Format {
	c := &volume.Format{Class: info.Class, Mode: 0o755}
	// crypto/rand.Read never fails.
	_, _ = rand.Read(c.HashKey[:])
	return c
}

// OnVolumeRecord implements [Node.OnVolumeRecord].
func (vl *volumeLifecycle) OnVolumeRecord(fn func(cluster.VolumeID)) (cancel func()) {
	vl.notifyVolumes()
	h := &vl.records
	h.mu.Lock()
	defer h.mu.Unlock()
	for id := range h.notified {
		fn(id)
	}
	return add(&h.hooks, &h.list, fn)
}

// volumeRecords holds the callbacks of OnVolumeRecord.
type volumeRecords struct {
	hooks sync.Mutex // guards list
	list  []*func(cluster.VolumeID)

	mu       sync.Mutex                         // serializes the callbacks
	notified map[cluster.VolumeID]recordVersion // as last reported
}

// A recordVersion changes whenever the callbacks of OnVolumeRecord must be called for a volume.
type recordVersion struct {
	state          registry.VolumeState
	changes, moves uint32
	ownPool        string
}

// notifyVolumes calls the hooks for the records that changed since the last call. When it
// returns, they have seen every change that this node had applied when it was called.
func (vl *volumeLifecycle) notifyVolumes() {
	r, err := vl.groups.Registry()
	if err != nil {
		return
	}
	h := &vl.records
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hooks.Lock()
	list := h.list
	h.hooks.Unlock()
	if h.notified == nil {
		h.notified = map[cluster.VolumeID]recordVersion{}
	}
	pool := r.NodePool(vl.cfg.Self)
	for _, v := range r.Volumes() {
		if open, err := vl.groups.Volume(v.ID); err == nil {
			open.foreign.Store(v.Pool != pool)
		}
		now := recordVersion{v.State, v.Changes, v.Move.Step, pool}
		if last, known := h.notified[v.ID]; known && last == now {
			continue
		}
		h.notified[v.ID] = now
		for _, fn := range list {
			(*fn)(v.ID)
		}
	}
}

// openVolumes opens the groups of the registered volumes that are not yet open on this node.
func (vl *volumeLifecycle) openVolumes() {
	zero, err := vl.groups.group0()
	if err != nil {
		return
	}
	if _, behind := zero.group.CatchingUp(); behind {
		return // its records may show volumes that were purged since
	}
	r := registry.View{Reader: zero.machine.Reader()}
	id := vl.local.get()
	vl.faults.Set("replica ledger", errors.Join(vl.replicas.ledger.SetPeers(vl.groups.roster(r).peerAddrs), vl.replicas.recordJoin(r, id)))
	if !vl.replicas.ledger.Joined() {
		return
	}
	wanted, recoveries := vl.metadata.wanted(r), recoveriesByVolume(r)
	// The groups that those records have replaced must be closed before their files move.
	vl.groups.retireReplaced(r)
	for _, v := range vl.groups.takeReplaced() {
		vl.closeVolume(v)
	}
	vl.keeper.findUnknown(r)
	mayBeMember := vl.memberships()
	for _, info := range r.Volumes() {
		if info.State == registry.VolumePurged {
			vl.reportOpen(info, nil)
			vl.removePurged(info)
			vl.record(keeperTask(info), vl.keeper.purge(info.ID))
			continue
		}
		rec := recoveries[info.ID]
		vl.record(keeperTask(info), vl.keeper.offer(r, info, rec))
		if vl.groups.running(info.ID) {
			continue
		}
		if err := vl.keeper.prepare(r, info, rec); err != nil {
			vl.reportOpen(info, err)
			continue
		}
		if info.Orphaned() || rec.Stopped() || !wanted(info) && !mayBeMember(info) {
			vl.record(openingTask(info), nil)
			continue
		}
		// A front-end that lost an identity before the volume was created must learn of that
		// before it opens a writer there, because Takeover has not fenced this volume.
		vl.front.notifyIdentities()
		vl.reportOpen(info, vl.openVolume(r, info, rec))
	}
}

// reportOpen makes the node sick while a volume waits for a rebuild, and records any other error.
func (vl *volumeLifecycle) reportOpen(info registry.Volume, err error) {
	if err == nil || errors.Is(err, replica.ErrDamaged) {
		vl.faults.Set(fmt.Sprintf("opening group %d", info.ID), err)
	}
	if errors.Is(err, replica.ErrDamaged) {
		err = runner.Expected(err)
	}
	vl.record(openingTask(info), err)
}

func keeperTask(info registry.Volume) runner.Task {
	return runner.Task{Name: "kept replicas", ID: uint32(info.ID), Subject: info.Title}
}

func openingTask(info registry.Volume) runner.Task {
	return runner.Task{Name: "opening", ID: uint32(info.ID), Subject: info.Title}
}

func (vl *volumeLifecycle) openVolume(r registry.View, info registry.Volume, rec registry.Recovery) error {
	// Every first voter bootstraps with the same list, which Raft allows; the
	// others are added by the leader.
	var founders []group.Member
	if vl.founds(info) {
		for _, id := range info.Voters {
			founders = append(founders, group.Member{ID: id, Voter: true})
		}
	}
	m, err := vl.opener.openGroup(info.ID, cmp.Or(rec.Channel, info.ID), volume.New(), founders)
	if err != nil {
		return err
	}
	v := &Volume{Info: info, Group: m.group, Machine: m.machine, replica: m.replica, gate: vl.gate, clock: vl.clock, cluster: r}
	v.lease, v.generation, v.releasing = vl.lease, rec.Generation, vl.cfg.Releasing
	v.open, v.end = context.WithCancel(vl.ctx)
	v.foreign.Store(info.Pool != r.NodePool(vl.cfg.Self))
	m.replica.Start(v.open, &vl.wg)
	vl.groups.addVolume(v)
	vl.groups.retireReplaced(r) // rec may have become obsolete meanwhile
	if founders != nil && founders[0].ID == vl.cfg.Self {
		vl.wg.Go(func() {
			v.Group.Campaign(v.open)
			vl.groups.wakeReconciler() // the leader formats the volume
		})
	}
	vl.log.Info("volume opened", "volume", info.Name, "id", uint32(info.ID))
	return nil
}

// CreateVolume implements [Node.CreateVolumeIn].
func (vl *volumeLifecycle) CreateVolume(ctx context.Context, name string, class cluster.Class, pool string) (registry.Volume, error) {
	zero, err := vl.groups.group0()
	if err != nil {
		return registry.Volume{}, err
	}
	voters, err := vl.firstVoters(ctx, zero, pool)
	if err != nil {
		return registry.Volume{}, err
	}
	now := vl.Now()
	body, err := proposeAt(ctx, now, zero.group, &registry.CreateVolume{Name: name, Class: class, Voters: voters, Pool: pool})
	info, malformed := registry.DecodeVolume(body)
	// A command whose reply was lost is repeated, and then finds its own volume.
	if err != nil && !(errors.Is(err, cluster.EEXIST) && malformed == nil && info.Created == now) {
		return registry.Volume{}, createError(name, err)
	}
	if malformed != nil {
		return info, malformed
	}
	if pool == vl.metadata.pool() {
		return info, vl.waitVolume(ctx, info.ID, time.Time{})
	}
	return info, vl.groups.until(ctx, fmt.Sprintf("volume %s to be ready in pool %s", name, registry.PoolTitle(pool)), func() bool {
		s, err := vl.metadata.inspect(ctx, info)
		return err == nil && s.Formatted || vl.groups.Purged(info.ID)
	})
}

// waitVolume waits until a volume is open here, formatted, and has a leader, unless this
// node does not replicate it or it has been purged or orphaned. After giveUp, if that is set, it
// accepts one without a leader, and a recovered one that is not open.
func (vl *volumeLifecycle) waitVolume(ctx context.Context, id cluster.VolumeID, giveUp time.Time) error {
	return vl.groups.until(ctx, fmt.Sprintf("volume %d to be ready", id), func() bool {
		late := !giveUp.IsZero() && time.Now().After(giveUp)
		v, err := vl.groups.Volume(id)
		if err != nil {
			info, known := vl.groups.volumeRecord(id)
			return !vl.metadata.Replicates(id) || vl.groups.Purged(id) || known && info.Orphaned() || late && wasRecovered(info)
		}
		if _, led := v.Group.Leader(); led {
			return v.View().Formatted() || v.foreign.Load()
		}
		return late
	})
}

// createError explains why a volume was not created.
func createError(name string, err error) error {
	switch {
	case errors.Is(err, cluster.EEXIST):
		return cluster.EEXIST.Errorf("volume %q already exists", name)
	case errors.Is(err, cluster.EINVAL):
		return cluster.EINVAL.Errorf("failed to create volume %q: its class is invalid, or a voter was just removed", name)
	}
	return nameError("volume", name, registry.MaxVolumeName, fmt.Errorf("failed to create volume %q: %w", name, err))
}

// nameError explains an error of registry.CheckName, and returns any other unchanged.
func nameError(kind, name string, limit int, err error) error {
	var errno cluster.Errno
	if !errors.As(err, &errno) || errno != cluster.EBADNAME && errno != cluster.ENAMETOOLONG {
		return err
	}
	return errno.Errorf("invalid %s name %q: use at most %d letters, digits, '.', '_' and '-', starting with a letter or digit", kind, name, limit)
}
