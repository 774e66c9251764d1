package member

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/fsync"
)

// A Recoverer rebuilds a cluster from one stopped node, after a majority of the voters is
// permanently lost. The node becomes the only member of every group, all others are marked as
// removed, and their front-ends are fenced. The cluster gets a new id among peers, so that no
// excluded node can return with its old state. The volumes of other pools become orphans until a
// node brings their replicas (see Rejoin). The caller must hold the lock of the data directory.
type Recoverer struct {
	Self       cluster.NodeID
	Dir        string
	LogStore   group.LogStore
	CacheBytes int64
	Now        func() time.Time
	// Step, if not nil, is called before each write. An error ends the run.
	Step func(what string) error
}

// A RecoveryPlan describes the state from which a recovery would continue.
type RecoveryPlan struct {
	Self      cluster.NodeID
	ClusterID string // the id among peers
	Name      string
	Pool      string // of Self
	Pooled    bool   // other nodes may have volumes that this one lacks
	Begun     bool   // an earlier run was interrupted
	Dropped   []registry.Node
	Groups    []GroupPlan

	// The highest ids that a volume refers to.
	lastStore  cluster.StoreID
	lastRemote cluster.RemoteID

	level cluster.Level
}

// A GroupPlan describes the node's replica of one group.
type GroupPlan struct {
	ID     cluster.GroupID
	Volume string // "" for group 0
	Voters []cluster.NodeID
	group.Position
	Empty bool // the replica is missing or has no entries
	// Elsewhere means that the recovery leaves the volume to another node, or to a kept replica.
	// Only ID, Volume, Pool and Spare are then set.
	Elsewhere bool
	Pool      string
	// Spare means that this node has a replica of a volume that is Elsewhere, which may be stale.
	Spare  bool
	Newest cluster.Time // time of the newest command in its log; 0 if unknown
	// Sets counts the replica sets that hold data. Unreadable counts those that have too few
	// members on this node to be read.
	Sets, Unreadable int
	// RecordLost means that group 0 has lost the volume, which gets the new name Volume.
	RecordLost bool
	// LostRemotes are the remotes that the volume has used and group 0 has lost, by the
	// names under which they can be added again.
	LostRemotes []string
}

// A recoveryIntent stores the decisions of a recovery in progress, so that a run after an
// interruption makes the same ones.
type recoveryIntent struct {
	Recovery string                             `json:"recovery"` // identity.Recovery
	Time     cluster.Time                       `json:"time"`
	Dropped  []registry.Node                    `json:"dropped"`
	Groups   map[cluster.GroupID]recoveryTarget `json:"groups"`

	Gap        gap              `json:"gap,omitempty"`
	LastStore  cluster.StoreID  `json:"last_store,omitempty"`
	LastRemote cluster.RemoteID `json:"last_remote,omitempty"`

	Elsewhere []cluster.VolumeID `json:"elsewhere,omitempty"` // see GroupPlan
	Rejoin    *rejoinIntent      `json:"rejoin,omitempty"`
	Sources   *recoverySources   `json:"sources,omitempty"` // nil for data below feature level 7
	// Generation is set in the intent of a kept replica, and is the one that it is recovered for.
	Generation uint64 `json:"generation,omitempty"`
}

func (in *recoveryIntent) encode(body fsm.Body) []byte {
	return fsm.AppendCommand(nil, fsm.Envelope{Kind: body.Kind(), Time: in.Time}, body)
}

type recoveryTarget struct {
	Base uint64 `json:"base"`
	Term uint64 `json:"term"`
}

const (
	recoveryFile = "recover.json"
	scratchDir   = "recover.tmp" // holds copies of the states that are inspected
)

func loadIntent(dir string) (in *recoveryIntent, err error) {
	text, err := os.ReadFile(filepath.Join(dir, recoveryFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	in = new(recoveryIntent)
	if err := json.Unmarshal(text, in); err != nil {
		return nil, fmt.Errorf("%s is corrupt: %w", filepath.Join(dir, recoveryFile), err)
	}
	return in, nil
}

func (in *recoveryIntent) save(dir string) error {
	text, err := json.MarshalIndent(in, "", "  ")
	if err != nil {
		return err
	}
	return fsync.WriteFile(filepath.Join(dir, recoveryFile), append(text, '\n'))
}

// recovering refuses a data directory whose recovery was interrupted.
func recovering(dir string) error {
	_, err := os.Stat(filepath.Join(dir, recoveryFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	command := "hawser cluster recover"
	if in, _ := loadIntent(dir); in != nil && in.Rejoin != nil {
		command += " --rejoin"
	}
	return errors.Join(err, fmt.Errorf("cluster recovery from %s was interrupted: run `%s` again", dir, command))
}

func (r *Recoverer) step(what string) error {
	if r.Step == nil {
		return nil
	}
	return r.Step(what)
}

// identity loads node.json, and fails unless the node is a member of a cluster.
func (r *Recoverer) identity() (identity, error) {
	if _, err := os.Stat(filepath.Join(r.Dir, "node.json")); err != nil {
		return identity{}, fmt.Errorf("%s is not a node's data directory: %w", r.Dir, err)
	}
	id, err := loadIdentity(r.Dir, r.Self)
	if err == nil && id.Cluster == "" {
		err = fmt.Errorf("node %s is not a member of a cluster", r.Self)
	}
	return id, err
}

// Plan inspects the node's state without changing it.
func (r *Recoverer) Plan() (p RecoveryPlan, err error) {
	id, err := r.identity()
	if err != nil {
		return p, err
	}
	in, err := loadIntent(r.Dir)
	if err != nil {
		return p, err
	}
	// Inspect copies of the states, with the rest of each log replayed into them.
	scratch := filepath.Join(r.Dir, scratchDir)
	if err := errors.Join(os.RemoveAll(scratch), os.Mkdir(scratch, 0o700)); err != nil {
		return p, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	p = RecoveryPlan{Self: r.Self, ClusterID: id.peerID(), Begun: in != nil}
	own := map[cluster.StoreID]bool{}
	var volumes, lost []registry.Volume
	var dataOnly, pooled bool
	var recoveries map[cluster.VolumeID]registry.Recovery
	var remotes []registry.Remote
	var lastStore cluster.StoreID
	err = r.plan(scratch, cluster.ClusterGroup, registry.New, func(m *fsm.Machine, g GroupPlan) error {
		v := registry.View{Reader: m.Reader()}
		c, ok := v.Cluster()
		if !ok {
			return fmt.Errorf("cannot recover from node %s: it never finished joining and has no cluster records; use another node", r.Self)
		}
		self, _ := v.Node(r.Self)
		p.Pool, pooled = self.Pool, hasPools(v)
		p.level, p.Pooled, recoveries = v.Level(), pooled, recoveriesByVolume(v)
		// An interrupted recovery has passed these checks, and must be finished.
		if dataOnly = in == nil && self.Roles == registry.RoleData && v.Level() >= cluster.Level4; dataOnly {
			if err := r.checkHasVolumes(m); err != nil {
				return err
			}
		}
		var err error
		if lost, err = r.lostVolumes(v); err != nil {
			return err
		}
		p.Name, volumes, p.Dropped = c.Name, append(v.Kept(), lost...), r.others(v)
		remotes = v.Remotes()
		for _, s := range v.Stores() {
			own[s.ID], lastStore = s.Node == r.Self, s.ID
		}
		p.Groups = append(p.Groups, g)
		return nil
	})
	if in != nil {
		p.Dropped = in.Dropped
	}
	if err != nil {
		return p, err
	}
	kept, err := r.shelf(id.Cluster).list()
	for _, info := range volumes {
		if err != nil {
			return p, err
		}
		var generation uint64
		if generation, err = readGeneration(r.Dir, info.ID); err != nil {
			return p, err
		}
		_, missing := os.Stat(r.groupDir(info.ID))
		elsewhere := func() {
			spare := missing == nil || len(kept[info.ID]) > 0
			p.Groups = append(p.Groups, GroupPlan{ID: info.ID, Volume: info.Title(), Elsewhere: true, Pool: info.Pool, Spare: spare})
			p.lastStore = max(p.lastStore, lastStore+unseenStores)
		}
		// An empty replica must not continue, and so rank above one on the shelf.
		mayBeElsewhere := pooled || len(kept[info.ID]) > 0
		foreign := mayBeElsewhere && (missing != nil || info.Pool != p.Pool || info.Orphaned())
		replaced := generation < recoveries[info.ID].Generation
		// An interrupted recovery has changed the registry, and keeps its earlier decisions.
		if in != nil && slices.Contains(in.Elsewhere, info.ID) || in == nil && (foreign || replaced) {
			elsewhere()
			continue
		}
		if errors.Is(missing, fs.ErrNotExist) {
			at := group.Position{Damage: r.groupDir(info.ID) + " is missing"}
			p.Groups = append(p.Groups, GroupPlan{ID: info.ID, Volume: info.Title(), Voters: info.Voters, Position: at, Empty: true})
			continue
		}
		err = r.plan(scratch, info.ID, volume.New, func(m *fsm.Machine, g GroupPlan) error {
			if in == nil && mayBeElsewhere && g.Empty {
				elsewhere()
				return nil
			}
			if dataOnly {
				if err := r.checkInGroup(m, info); err != nil {
					return err
				}
			}
			g.Pool = p.Pool
			g.Volume, g.RecordLost = info.Title(), len(lost) > 0 && info.ID >= lost[0].ID
			v := volume.View{Reader: m.Reader()}
			for _, u := range v.RemoteUsage() {
				p.lastRemote = max(p.lastRemote, u.Remote)
				if !slices.ContainsFunc(remotes, func(x registry.Remote) bool { return x.ID == u.Remote && !x.Reserved() }) {
					g.LostRemotes = append(g.LostRemotes, reservedRemoteName(remotes, u.Remote))
				}
			}
			for _, s := range v.ReplicaSets() {
				p.lastStore = max(p.lastStore, slices.Max(s.Members))
				if !v.HasBlobs(s.ID) {
					continue
				}
				here := 0
				for _, member := range s.Members {
					if own[member] {
						here++
					}
				}
				if g.Sets++; here < s.Code.Takes() {
					g.Unreadable++
				}
			}
			p.Groups = append(p.Groups, g)
			return nil
		})
	}
	return p, err
}

var errDataOnly = errors.New("cannot recover from a data-only node")

// checkHasVolumes refuses a data-only node that is not meant to replicate the volumes, or
// lacks one. Its replicas may have left their groups unawares. The recovered volumes would
// be stale or empty, and garbage collection would delete their newer data.
func (r *Recoverer) checkHasVolumes(zero *fsm.Machine) error {
	v := registry.View{Reader: zero.Reader()}
	pool := v.NodePool(r.Self)
	members, err := group.DecodeMembers(zero.Configuration())
	if err != nil {
		return err
	}
	if !planHolders(nodesIn(v.Nodes(), pool), members)[r.Self] {
		return fmt.Errorf("%w: %s does not keep the volumes' metadata up to date; use a node with the meta or nfs role", errDataOnly, r.Self)
	}
	for _, info := range volumesOf(v, pool) {
		if _, err := os.Stat(r.groupDir(info.ID)); err != nil {
			return fmt.Errorf("%w: %s has no metadata of volume %s; use a node with the meta or nfs role", errDataOnly, r.Self, info.Title())
		}
	}
	return nil
}

// checkInGroup refuses a data-only node's replica that has left its group or not yet joined it.
func (r *Recoverer) checkInGroup(m *fsm.Machine, info registry.Volume) error {
	members, err := group.DecodeMembers(m.Configuration())
	if err == nil && !slices.ContainsFunc(members, func(x group.Member) bool { return x.ID == r.Self }) {
		err = fmt.Errorf("%w: %s has stale metadata of volume %s; use a node with the meta or nfs role", errDataOnly, r.Self, info.Title())
	}
	return err
}

// lostVolumes returns new records for the replicas whose creation group 0 has lost.
// Without them, the next new volumes would get their numbers, state and blobs.
func (r *Recoverer) lostVolumes(v registry.View) (lost []registry.Volume, err error) {
	// The volumes of other pools leave gaps in the numbers.
	last, reach := v.NextVolume()-1, cluster.VolumeID(1)
	if hasPools(v) {
		reach = unseenVolumes
	}
	for id := last + 1; id <= last+reach; id++ {
		if _, err := os.Stat(r.groupDir(id)); err == nil {
			last = id
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	for id := v.NextVolume(); id <= last; id++ {
		name := fmt.Sprintf("recovered-%d", id)
		for _, taken := v.VolumeByName(name); taken; _, taken = v.VolumeByName(name) {
			name += "-1"
		}
		// The class applies only if the volume was never formatted.
		lost = append(lost, registry.Volume{ID: id, Name: name, Class: cluster.Class{Copies: 3}, Voters: []cluster.NodeID{r.Self}, Pool: v.NodePool(r.Self)})
	}
	return lost, nil
}

// others returns the nodes that a recovery excludes.
func (r *Recoverer) others(v registry.View) (nodes []registry.Node) {
	for _, n := range v.Nodes() {
		if n.ID != r.Self && n.State != registry.NodeRemoved {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// plan calls fn with a copy of a group's state as it is at the end of its log.
func (r *Recoverer) plan(scratch string, id cluster.GroupID, core func() fsm.Core, fn func(*fsm.Machine, GroupPlan) error) error {
	g, dir := GroupPlan{ID: id}, filepath.Join(scratch, fmt.Sprint(uint32(id)))
	err := r.with(id, core(), func(m *fsm.Machine) (err error) {
		if g.Position, err = group.StoppedAt(r.groupDir(id), r.LogStore, m); err != nil {
			return err
		}
		_, err = m.Checkpoint(dir + ".checkpoint")
		return err
	})
	if err != nil {
		return err
	}
	m, err := r.open(dir, core())
	if err != nil {
		return err
	}
	err = m.Restore(dir + ".checkpoint")
	if err == nil {
		err = group.Replay(r.groupDir(id), r.LogStore, m)
	}
	if err == nil {
		g.Empty = g.Last == 0
		if env, _, malformed := fsm.ParseCommand(g.Command); malformed == nil {
			g.Newest = env.Time
		}
		var members []group.Member
		members, err = group.DecodeMembers(m.Configuration())
		for _, x := range members {
			if x.Voter {
				g.Voters = append(g.Voters, x.ID)
			}
		}
	}
	if err == nil {
		err = fn(m, g)
	}
	return errors.Join(err, m.Close())
}

func (r *Recoverer) groupDir(id cluster.GroupID) string {
	return filepath.Join(r.Dir, "groups", fmt.Sprint(uint32(id)))
}

// open opens a state machine. Replaying an unknown command into it fails.
func (r *Recoverer) open(dir string, core fsm.Core) (*fsm.Machine, error) {
	return fsm.Open(fsm.Options{Dir: dir, Core: core, CacheBytes: r.CacheBytes, OnUnknown: func(error) {}})
}

// with opens a group's state for fn.
func (r *Recoverer) with(id cluster.GroupID, core fsm.Core, fn func(*fsm.Machine) error) error {
	m, err := r.open(filepath.Join(r.groupDir(id), "state"), core)
	if err != nil {
		return err
	}
	return errors.Join(fn(m), m.Close())
}

// Run recovers the cluster. After an interruption, running it again resumes the recovery.
func (r *Recoverer) Run() error {
	if err := checkIntact(r.Dir); err != nil {
		return err
	}
	id, err := r.identity()
	if err != nil {
		return err
	}
	in, err := loadIntent(r.Dir)
	if err != nil {
		return err
	}
	if in == nil {
		in = r.newIntent(id)
	} else if in.Rejoin != nil {
		return recovering(r.Dir)
	}
	// A run that an earlier release began has no gap. Its groups are recovered once more.
	if in.Gap == 0 {
		p, err := r.Plan()
		if err != nil {
			return err
		}
		in.Gap, in.LastStore, in.LastRemote = newGap(in.Recovery), p.lastStore, p.lastRemote
		in.Elsewhere, in.Groups = p.elsewhere(), map[cluster.GroupID]recoveryTarget{}
		if in.Sources, err = r.sources(p); err != nil {
			return err
		}
	}
	var volumes []registry.Volume
	var recoveries map[cluster.VolumeID]registry.Recovery
	err = r.with(cluster.ClusterGroup, registry.New(), func(m *fsm.Machine) error {
		v := registry.View{Reader: m.Reader()}
		skip := func() ([]fsm.Body, error) { return r.skipInRegistry(in, v) }
		err := r.group(in, m, cluster.ClusterGroup, skip, func() (commands []fsm.Body, err error) {
			in.Dropped, commands = r.others(v), r.placeVolumes(in, v)
			for _, n := range in.Dropped {
				commands = append(commands, &registry.RemoveNode{ID: n.ID})
			}
			if id.Level > v.Level() { // it joined, and has only a part of the log
				commands = append(commands, &registry.RaiseLevel{Level: id.Level})
			}
			if t := v.Trust(); t.Version > 0 || id.Trust.Version > 0 {
				commands = append(commands, r.revokeOthers(t, id.Trust))
			}
			if err := r.step("which nodes are left out"); err != nil {
				return nil, err
			}
			return commands, in.save(r.Dir)
		})
		if t := v.Trust(); t.Version > id.Trust.Version {
			id.Trust = t
		}
		volumes, recoveries = v.Kept(), recoveriesByVolume(v)
		return err
	})
	if err != nil {
		return err
	}
	for _, info := range volumes {
		if info.Orphaned() {
			err = r.setAside(id, info.ID)
		} else {
			err = r.volume(in, info)
		}
		if err == nil {
			err = writeGeneration(r.Dir, info.ID, recoveries[info.ID].Generation)
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", info.Name, err)
		}
	}
	if err := r.step("the cluster's id"); err != nil {
		return err
	}
	id.Recovery, id.Peers = in.Recovery, nil
	if err := id.save(r.Dir); err != nil {
		return err
	}
	if err := r.step("the end"); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(r.Dir, recoveryFile)); err != nil {
		return err
	}
	return fsync.Dir(r.Dir)
}

func (r *Recoverer) newIntent(id identity) *recoveryIntent {
	now := r.Now()
	var nonce [4]byte
	// crypto/rand.Read never fails.
	_, _ = rand.Read(nonce[:])
	return &recoveryIntent{Recovery: peer.RecoveredID(id.peerID(), now, nonce)[len(id.Cluster):], Time: cluster.Time(now.UnixNano())}
}

// volume makes this node the only member of a volume's group, fences all writers, and drops the locks.
func (r *Recoverer) volume(in *recoveryIntent, info registry.Volume) error {
	if err := os.MkdirAll(r.groupDir(info.ID), 0o750); err != nil {
		return err
	}
	return r.with(info.ID, volume.New(), func(m *fsm.Machine) error {
		skip := func() ([]fsm.Body, error) {
			v := volume.View{Reader: m.Reader()}
			commands := skipInVolume(in.Gap, info, v)
			if in.hasGrace() {
				commands = append(commands, dropLockState(v)...)
			}
			return commands, nil
		}
		return r.group(in, m, info.ID, skip, func() (commands []fsm.Body, err error) {
			for _, w := range m.Writers() {
				if !w.Fenced {
					commands = append(commands, &fsm.FenceWriter{Writer: w.ID})
				}
			}
			return commands, nil
		})
	})
}

// revokeOthers returns the command that leaves only this node's key trusted. The record
// saved in node.json can be ahead of the one in the log.
func (r *Recoverer) revokeOthers(logged, saved cluster.Trust) *registry.SetTrust {
	t := logged
	if saved.Version > t.Version {
		t = saved
	}
	revoke(&t, func(n cluster.TrustedNode) bool { return n.ID != r.Self })
	t.Version++
	return &registry.SetTrust{Previous: logged.Version, Trust: t}
}

// group recovers one group: skip advances its counters, and commands begin its new log.
func (r *Recoverer) group(in *recoveryIntent, m *fsm.Machine, id cluster.GroupID, skip, commands func() ([]fsm.Body, error)) error {
	to, begun := in.Groups[id]
	if !begun {
		at, err := group.StoppedAt(r.groupDir(id), r.LogStore, m)
		if err != nil {
			return err
		}
		to = recoveryTarget{Base: at.Last + in.Gap.indexes(), Term: at.RecoveredTerm()}
		in.Groups[id] = to
		if err := r.step(fmt.Sprintf("what is to be done in group %d", id)); err != nil {
			return err
		}
		if err := in.save(r.Dir); err != nil {
			return err
		}
	}
	if err := r.advance(in, m, id, skip); err != nil {
		return err
	}
	recovery := group.Recovery{
		Dir: r.groupDir(id), Log: r.LogStore, Self: r.Self, Machine: m, Base: to.Base, Term: to.Term,
		Commands: func() (encoded [][]byte, err error) {
			bodies, err := commands()
			for _, body := range bodies {
				encoded = append(encoded, in.encode(body))
			}
			return encoded, err
		},
		Step: func(what string) error { return r.step(fmt.Sprintf("group %d: %s", id, what)) },
	}
	return recovery.Run()
}
