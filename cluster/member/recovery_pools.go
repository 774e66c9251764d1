package member

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
	"github.com/hawserfs/hawser/internal/fsync"
)

// In a cluster with pools, no node has every volume. A recovery therefore has two parts:
//
//  1. Run recovers group 0 and the volumes of one node. The other volumes become orphans.
//  2. On the other nodes, Rejoin keeps the replicas and discards the membership. When such a node
//     has joined again, its keeper offers them.
//
// No node knows whether its replicas are the newest, or even whether its pool still had those
// volumes. Group 0 compares the offers, and holds garbage collection meanwhile (registry.Recovery).

const (
	// unseenStores is how many store ids a recovery skips, because the volumes of other pools may
	// refer to stores that this node's registry lacks.
	unseenStores = 1024
	// unseenVolumes is the longest run of volume ids of other pools that a recovery looks past.
	unseenVolumes = 64
)

// hasPools reports whether some node may lack volumes because of its pool.
func hasPools(v registry.View) bool {
	return len(v.Pools()) > 1 || slices.ContainsFunc(v.Kept(), func(info registry.Volume) bool {
		return info.Orphaned() || info.Move.Phase != registry.MoveNone
	})
}

// elsewhere returns the volumes that are Elsewhere.
func (p *RecoveryPlan) elsewhere() (ids []cluster.VolumeID) {
	for _, g := range p.Groups {
		if g.Elsewhere {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// recoverySources describes the replicas that continue in Run, as they were before it.
type recoverySources struct {
	Replicas map[cluster.VolumeID]registry.KeptReplica `json:"replicas"`
	// Accepted is set in a cluster without pools. The administrator has then compared all surviving
	// replicas, and agreed to lose the changes that this node lacks.
	Accepted bool `json:"accepted,omitempty"`
}

// sources returns the recoverySources of a plan, or nil if the data is from a release that cannot record them.
func (r *Recoverer) sources(p RecoveryPlan) (*recoverySources, error) {
	if p.level < cluster.Level7 || p.Begun {
		return nil, nil
	}
	s := &recoverySources{Replicas: map[cluster.VolumeID]registry.KeptReplica{}, Accepted: !p.Pooled}
	for _, g := range p.Groups {
		if g.ID == cluster.ClusterGroup || g.Elsewhere {
			continue
		}
		generation, err := readGeneration(r.Dir, g.ID)
		if err != nil {
			return nil, err
		}
		s.Replicas[g.ID] = g.replica(generation)
	}
	return s, nil
}

// replica describes the replica of g, without its node.
func (g *GroupPlan) replica(generation uint64) registry.KeptReplica {
	return registry.KeptReplica{Generation: generation, Term: g.LastTerm, Index: g.Last, Newest: g.Newest, Voters: g.Voters, Incomplete: g.Damage != ""}
}

// placeVolumes returns the commands that orphan the volumes of other nodes, continue those of this
// node, and end all moves.
func (r *Recoverer) placeVolumes(in *recoveryIntent, v registry.View) (commands []fsm.Body) {
	for _, info := range v.Kept() {
		switch {
		case in.Sources != nil:
			commands = append(commands, r.replaceGroup(in, info, v.Recovery(info.ID))...)
		case slices.Contains(in.Elsewhere, info.ID):
			commands = append(commands, &registry.AdoptVolume{ID: info.ID})
		case info.Move.Phase != registry.MoveNone:
			commands = append(commands, &registry.AdoptVolume{ID: info.ID}, &registry.AdoptVolume{ID: info.ID, Node: r.Self})
		}
	}
	return commands
}

// replaceGroup returns the commands that end a volume's group, and continue this node's replica if that is a source.
func (r *Recoverer) replaceGroup(in *recoveryIntent, info registry.Volume, before registry.Recovery) []fsm.Body {
	step := func(n uint32) registry.VolumeStep { return registry.VolumeStep{ID: info.ID, Step: info.Move.Step + n} }
	commands := []fsm.Body{&registry.StopVolume{VolumeStep: step(0), Offline: true}}
	source, here := in.Sources.Replicas[info.ID]
	if !here {
		return commands
	}
	source.Node = r.Self
	commands = append(commands, &registry.ContinueVolume{VolumeStep: step(1), Source: source, Gap: uint32(in.Gap)})
	if in.Sources.Accepted && !before.Held {
		commands = append(commands, &registry.AcceptRecovery{VolumeStep: step(2)})
	}
	return commands
}

// setAside keeps this node's replica of an orphan, if it has one.
func (r *Recoverer) setAside(id identity, volume cluster.VolumeID) error {
	if err := r.step(fmt.Sprintf("group %d: setting it aside", volume)); err != nil {
		return err
	}
	ledger, err := replica.LoadLedger(r.Dir, id.Incarnation)
	if err == nil {
		err = ledger.Forget(volume)
	}
	if err != nil {
		return err
	}
	return r.shelf(id.Cluster).keep(r.Dir, volume)
}

// A rejoinIntent is the part of a recoveryIntent that only Rejoin uses.
type rejoinIntent struct {
	Cluster string `json:"cluster"` // the UUID
}

// Rejoining reports whether an earlier Rejoin was interrupted. Plan may fail then.
func (r *Recoverer) Rejoining() bool {
	in, _ := loadIntent(r.Dir) // Rejoin reports the error
	return in != nil && in.Rejoin != nil
}

// Rejoin prepares a stopped node to join the cluster that another node has recovered, and to bring
// its replicas along. After an interruption, running it again resumes it.
func (r *Recoverer) Rejoin() error {
	in, err := loadIntent(r.Dir)
	switch {
	case err != nil:
	case in == nil:
		in, err = r.beginRejoin()
	case in.Rejoin == nil:
		err = recovering(r.Dir)
	}
	if err != nil {
		return err
	}
	volumes, err := replicasIn(r.Dir)
	if err != nil {
		return err
	}
	for _, id := range volumes {
		if err := r.step(fmt.Sprintf("group %d: keeping it", id)); err != nil {
			return err
		}
		if err := r.shelf(in.Rejoin.Cluster).keep(r.Dir, id); err != nil {
			return fmt.Errorf("volume %d: %w", id, err)
		}
	}
	for _, name := range []string{"groups", keyFile, nextKeyFile, "node.json", recoveryFile} {
		if err := r.step("removing " + name); err != nil {
			return err
		}
		if err := errors.Join(os.RemoveAll(filepath.Join(r.Dir, name)), fsync.Dir(r.Dir)); err != nil {
			return err
		}
	}
	return nil
}

func (r *Recoverer) beginRejoin() (*recoveryIntent, error) {
	if err := checkIntact(r.Dir); err != nil {
		return nil, err
	}
	id, err := r.identity()
	if err != nil {
		return nil, err
	}
	if _, err := r.Plan(); err != nil {
		return nil, err
	}
	in := &recoveryIntent{Rejoin: &rejoinIntent{Cluster: id.Cluster}}
	return in, in.save(r.Dir)
}
