package member

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/problem"
)

// MoveVolume starts to move a volume's metadata to another pool, and returns at once. If the volume
// is already moving there, it only sets force. Without force, the move waits until no client holds a
// lock, or has a mount that would become stale. It returns the errors of CheckMove.
func (n *Node) MoveVolume(ctx context.Context, id cluster.VolumeID, pool string, force bool) error {
	return n.mover.change(ctx, id, func(r registry.View, info registry.Volume) (*registry.MoveVolume, error) {
		err := CheckMove(r, info, pool)
		if err == nil && (info.Move.Phase == registry.MoveNone && info.Pool != pool || info.Move.Undecided() && info.Move.Force != force) {
			return &registry.MoveVolume{Phase: registry.MoveCopying, To: pool, Force: force}, nil
		}
		return nil, err
	})
}

// CancelMove leaves a moving volume in its pool. It returns EINVAL if there is no move, or if the
// volume is already switching to the new pool.
func (n *Node) CancelMove(ctx context.Context, id cluster.VolumeID) error {
	proposed := false
	return n.mover.change(ctx, id, func(_ registry.View, info registry.Volume) (*registry.MoveVolume, error) {
		switch m := info.Move; {
		case m.Undecided():
			proposed = true
			return &registry.MoveVolume{Phase: registry.MoveFinishing}, nil
		case proposed && m.Phase == registry.MoveFinishing && info.Pool == n.Pool():
			return nil, nil // the command was repeated
		case m.Phase == registry.MoveNone:
			return nil, cluster.EINVAL.Errorf("volume %s is not moving", info.Name)
		}
		return nil, cluster.EINVAL.Errorf("it is too late to cancel the move of volume %s: let it finish, and then move the volume back", info.Name)
	})
}

// change commits the command that decide returns for the volume's current record, if there is one.
func (mv *mover) change(ctx context.Context, id cluster.VolumeID, decide func(registry.View, registry.Volume) (*registry.MoveVolume, error)) error {
	for {
		r, err := mv.groups.RegistryAt(ctx)
		if err != nil {
			return err
		}
		info, ok := r.Volume(id)
		if !ok {
			return cluster.ENOENT.Errorf("volume %d not found", id)
		}
		c, err := decide(r, info)
		if c == nil {
			return err
		}
		c.ID, c.Step = id, info.Move.Step
		if _, err := mv.groups.propose0(ctx, c); !errors.Is(err, cluster.ECONFLICT) {
			return err
		}
	}
}

// CheckMove returns the reason why a volume cannot move to a pool, if there is one.
func CheckMove(r registry.View, info registry.Volume, pool string) error {
	name := registry.PoolTitle(pool)
	switch p, exists := r.Pool(pool); {
	case info.State != registry.VolumeLive || info.Orphaned():
		return cluster.EINVAL.Errorf("volume %s is not in service", info.Title())
	case info.Move.Phase != registry.MoveNone && info.Move.To != pool:
		return cluster.ECONFLICT.Errorf("volume %s is moving to pool %s: wait for that, or run `hawser volume move cancel %[1]s`", info.Name, registry.PoolTitle(info.Move.To))
	case info.Move.Phase != registry.MoveNone || info.Pool == pool:
	case !canSwitch(r):
		return cluster.EVERSION.Errorf("%s", obstacleUpgrade)
	case !exists:
		return cluster.ENOENT.Errorf("there is no pool %s: `hawser pool list` lists them", name)
	case p.Count(registry.RoleMeta) == 0 || p.Count(registry.RoleNFS) == 0:
		return cluster.EINVAL.Errorf("pool %s cannot serve a volume: it needs nodes with the meta and nfs roles", name)
	}
	return nil
}

// canSwitch reports whether a volume may change pools. A node of release 0.8 would expect the clients' locks to follow
// the volume, and would send Linux after it.
func canSwitch(r registry.View) bool { return r.Level() >= cluster.Level12 }

// The obstacles that the code tells apart.
const (
	obstacleCopying = "the new replicas are being filled"
	obstacleUpgrade = "no volume can move during an upgrade: upgrade all nodes, and run `hawser upgrade finish`"
	obstacleLocks   = "clients hold locks or write delegations: wait until they release them (see `hawser locks list`), or repeat the command with --force, which breaks the locks"
	obstacleGrace   = "the clients of its pool are reclaiming their locks after a recovery: wait until that grace period has ended, or repeat the command with --force, which breaks the locks"
	obstacleOpens   = "clients have files open that they could not open again, because those are removed or read-only: wait until they close them, or repeat the command with --force, after which their I/O fails"
)

// obstacle returns the reason why a move cannot leave its phase, as far as the cluster's state shows
// one. It does not block.
func (mv *mover) obstacle(v *Volume, info registry.Volume) string {
	r, err := mv.groups.Registry()
	if err != nil {
		return err.Error()
	}
	members, err := v.Group.Members()
	if err != nil {
		return err.Error()
	}
	nodes, target := r.Nodes(), registry.PoolTitle(info.Move.To)
	if info.Move.Phase == registry.MoveFinishing {
		return leavingNode(nodes, members, info.Pool, mv.health.healthyView())
	}
	if info.Move.Undecided() && !canSwitch(r) {
		return obstacleUpgrade
	}
	holders, err := mv.metadata.holders(nodes, info.Move.To)
	if err != nil {
		return err.Error()
	}
	t, frontEnds := mv.health.healthyView(), 0
	for _, node := range nodes {
		if !holders[node.ID] {
			continue
		}
		// The old nodes could not leave the group while a new one is missing.
		if !t.Up[node.ID] {
			return fmt.Sprintf("node %s of pool %s is down or sick", node.ID, target)
		}
		if t.FrontEnds[node.ID] {
			frontEnds++
		}
	}
	switch {
	case slices.ContainsFunc(slices.Collect(maps.Keys(holders)), func(id cluster.NodeID) bool { return !hasCaughtUp(v, members, t, id) }):
		return obstacleCopying
	case frontEnds == 0:
		return fmt.Sprintf("no front-end of pool %s is up", target)
	case !info.Move.Force && mutation.MoveAwaitsLocks.Holds():
		if held := mv.strandedState(r, v); held != "" {
			return held
		}
		return mv.mountsAtRisk(r, info)
	}
	return ""
}

// maxNamedHosts bounds the addresses in an obstacle.
const maxNamedHosts = 10

// mountsAtRisk returns an obstacle that names the clients whose mounts a move could make stale, or "".
func (mv *mover) mountsAtRisk(r registry.View, info registry.Volume) string {
	var hosts []string
	for _, id := range r.Identities() {
		if r.IdentityPool(id) != info.Pool {
			continue
		}
		for _, record := range r.Clients(id.ID) {
			if host := mv.cfg.PeerAtRisk(record); host != "" {
				hosts = append(hosts, host)
			}
		}
	}
	if len(hosts) == 0 {
		return ""
	}
	slices.Sort(hosts)
	hosts = slices.Compact(hosts)
	if more := len(hosts) - maxNamedHosts; more > 0 {
		hosts = append(hosts[:maxNamedHosts], fmt.Sprintf("and %d more", more))
	}
	return fmt.Sprintf("NFSv4 clients may have the volume mounted (%s), and would get \"stale file handle\": unmount all volumes of pool %s there, "+
		"or repeat the command with --force once you know that they have unmounted this one", strings.Join(hosts, ", "), registry.PoolTitle(info.Pool))
}

// MountsAtRisk names the clients for whose unmount a move of a volume would wait, or returns "".
func (n *Node) MountsAtRisk(r registry.View, info registry.Volume) string {
	return n.mover.mountsAtRisk(r, info)
}

// leavingNode describes a member of a volume's group that has yet to leave because it is outside the
// volume's pool, or returns "".
func leavingNode(nodes []registry.Node, members []group.Member, pool string, t table) string {
	i := slices.IndexFunc(members, func(m group.Member) bool { return poolOf(nodes, m.ID) != pool })
	if i < 0 {
		return ""
	}
	for _, m := range members {
		if poolOf(nodes, m.ID) == pool && !t.Up[m.ID] {
			return fmt.Sprintf("node %s has yet to leave the volume's group, and node %s of pool %s is down or sick", members[i].ID, m.ID, registry.PoolTitle(pool))
		}
	}
	return fmt.Sprintf("node %s is leaving the volume's group", members[i].ID)
}

// A moveStall is the latest reason why the volume's leader could not switch it. It outlasts the
// changes of phase that failed attempts cause.
type moveStall struct {
	Since  time.Time `json:"since"` // of the first such reason
	Reason string    `json:"reason"`
}

// stall records a moveStall. Only the mover calls it.
func (v *Volume) stall(reason string) {
	s := &moveStall{Since: time.Now(), Reason: reason}
	if old := v.stalled.Load(); old != nil {
		s.Since = old.Since
	}
	v.stalled.Store(s)
}

// moveStalls returns the stalls of the moves that this node leads.
func moveStalls(volumes []*Volume) map[cluster.VolumeID]*moveStall {
	stalls := map[cluster.VolumeID]*moveStall{}
	for _, v := range volumes {
		if s := v.stalled.Load(); s != nil {
			stalls[v.Info.ID] = s
		}
	}
	return stalls
}

// stallOf returns the stall of a volume's move, which another leader reports with its health, or nil.
func (mv *mover) stallOf(v *Volume, info registry.Volume) *moveStall {
	if v.Group.IsLeader() || info.Move.Phase == registry.MoveFinishing {
		return v.stalled.Load()
	}
	leader, _ := v.Group.Leader()
	health, _ := mv.peers.get(time.Now(), leader)
	return health.MoveStalls[info.ID]
}

// waiting returns why a move does not proceed, if it is known on this node, and since when.
func (mv *mover) waiting(v *Volume, info registry.Volume) (reason string, since time.Time) {
	reason, since = mv.obstacle(v, info), time.Unix(0, int64(info.Move.Since))
	if s := mv.stallOf(v, info); s != nil && reason == "" {
		return s.Reason, s.Since
	}
	return reason, since
}

// hasCaughtUp reports whether a node is a member of a volume's group, and has nearly all of its log.
func hasCaughtUp(v *Volume, members []group.Member, t table, id cluster.NodeID) bool {
	return slices.ContainsFunc(members, func(m group.Member) bool { return m.ID == id }) && t.current(id, v.Info.ID, v.Group.Applied())
}

// MoveProgress describes how far a move has come.
type MoveProgress struct {
	Waiting  string        `json:"waiting,omitempty"` // why the move stays in its phase
	Bytes    uint64        `json:"bytes"`             // the size of the volume's metadata on disk
	Replicas []MoveReplica `json:"replicas,omitempty"`
}

// A MoveReplica is a replica in the pool to which a volume is moving.
type MoveReplica struct {
	Node    cluster.NodeID `json:"node"`
	Current bool           `json:"current"`
	Bytes   uint64         `json:"bytes"` // received so far, approximately; 0 if the node does not answer
}

// MoveProgress returns the progress of the move of a volume that is open on this node.
func (n *Node) MoveProgress(ctx context.Context, v *Volume) (p MoveProgress, _ error) {
	r, err := n.groups.Registry()
	if err != nil {
		return p, err
	}
	info := v.Record()
	if p.Bytes = dirSize(filepath.Join(n.groupDir(info.ID), "state")); info.Move.Phase == registry.MoveNone {
		return p, nil
	}
	holders, err := n.metadata.holders(r.Nodes(), info.Move.To)
	if err != nil {
		return p, err
	}
	members, err := v.Group.Members()
	if err != nil {
		return p, err
	}
	p.Waiting, _ = n.mover.waiting(v, info)
	p.Replicas = make([]MoveReplica, len(holders))
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, id := range slices.Sorted(maps.Keys(holders)) {
		x := &p.Replicas[i]
		if *x = (MoveReplica{Node: id, Current: hasCaughtUp(v, members, n.health.view(), id), Bytes: p.Bytes}); !x.Current {
			wg.Go(func() {
				addr, _ := n.locator.resolve(id)
				a, _ := n.ask(ctx, addr, request{Size: &inspectRequest{Volume: info.ID}}) // Waiting names a node that is down
				x.Bytes = min(a.Bytes, p.Bytes)
			})
		}
	}
	wg.Wait()
	return p, nil
}

// receivedBytes returns the size of a replica's state machine, or of the snapshot that it is receiving.
func (e *env) receivedBytes(id cluster.VolumeID) uint64 {
	return max(dirSize(filepath.Join(e.groupDir(id), "state")), dirSize(filepath.Join(e.groupDir(id), group.TransferDir)))
}

// dirSize returns the bytes in the files below dir. It ignores those that disappear meanwhile.
func dirSize(dir string) (bytes uint64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil {
				bytes += uint64(info.Size())
			}
		}
		return nil
	})
	return bytes
}

// slowMove is how long a move may stay in a phase for another reason than copying.
const slowMove = time.Minute

// moves reports the moves of this pool's volumes that cannot proceed.
func (d *diagnosis) moves() {
	for _, v := range d.n.Volumes() {
		info := v.Record()
		m := info.Move
		if m.Phase == registry.MoveNone {
			continue
		}
		reason, since := d.n.mover.waiting(v, info)
		if m.Paused() && time.Since(time.Unix(0, int64(m.Since))) >= slowMove {
			reason = "its clients wait until its group and group 0 have a quorum"
		} else if time.Since(since) < slowMove {
			continue
		}
		if reason != "" && reason != obstacleCopying {
			d.Add(problem.MoveBlocked, info.Title(), "the move of volume %s to pool %s is waiting: %s", info.Title(), registry.PoolTitle(m.To), reason)
		}
	}
}
