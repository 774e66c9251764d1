package member

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/fsync"
)

// In a cluster with pools, no node has every volume. A recovery therefore has two parts:
//
//  1. Run recovers group 0 and the volumes of one node. The other volumes become orphans.
//  2. On one node of each other pool, Rejoin recovers that pool's volumes, keeps them in keptDir,
//     and discards the node's membership. When the node has joined again, it adopts each volume
//     that is still an orphan. Group 0 accepts one adoption, so a volume never has two groups.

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

// volumes returns the volumes that are Elsewhere, or those that are not.
func (p *RecoveryPlan) volumes(elsewhere bool) (ids []cluster.VolumeID) {
	for _, g := range p.Groups {
		if g.ID != cluster.ClusterGroup && g.Elsewhere == elsewhere {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// placeVolumes returns the commands that orphan the volumes of other nodes, and end the moves of
// this node's.
func (r *Recoverer) placeVolumes(in *recoveryIntent, v registry.View) (commands []fsm.Body) {
	for _, info := range v.Kept() {
		if slices.Contains(in.Elsewhere, info.ID) {
			commands = append(commands, &registry.AdoptVolume{ID: info.ID})
		} else if info.Move.Phase != registry.MoveNone {
			commands = append(commands, &registry.AdoptVolume{ID: info.ID}, &registry.AdoptVolume{ID: info.ID, Node: r.Self})
		}
	}
	return commands
}

// setAside takes this node's replica of an orphan out of use, if it has one. The replica belongs to
// the old group, but may be the last resort for an export.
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
	return moveReplica(r.groupDir(volume), unusedDir(r.Dir, volume))
}

// unusedDir returns where a recovery leaves a replica that does not continue.
func unusedDir(data string, id cluster.VolumeID) string {
	return filepath.Join(data, "unused", "groups", fmt.Sprint(uint32(id)))
}

// moveReplica durably renames a replica's directory, if it exists, and replaces whatever is at to.
func moveReplica(from, to string) error {
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	parent := filepath.Dir(to)
	if err := errors.Join(os.RemoveAll(to), os.MkdirAll(parent, 0o750)); err != nil {
		return err
	}
	above := filepath.Dir(parent)
	if err := fsync.Dir(above, filepath.Dir(above), filepath.Dir(filepath.Dir(above))); err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return fsync.Dir(parent, filepath.Dir(from))
}

// keptDir returns where Rejoin keeps a replica for the cluster with the given UUID. The layout
// below the UUID is that of a data directory, so that `data export` can read it.
func keptDir(data, uuid string, id cluster.VolumeID) string {
	return filepath.Join(data, "kept", uuid, "groups", fmt.Sprint(uint32(id)))
}

// A rejoinIntent is the part of a recoveryIntent that only Rejoin uses.
type rejoinIntent struct {
	Cluster string             `json:"cluster"` // the UUID
	Volumes []cluster.VolumeID `json:"volumes"`
	// Recovered says that the volumes' groups are recovered, and only files remain to be moved.
	Recovered bool `json:"recovered,omitempty"`
}

// Rejoining reports whether an earlier Rejoin was interrupted. Plan may fail then.
func (r *Recoverer) Rejoining() bool {
	in, _ := loadIntent(r.Dir) // Rejoin reports the error
	return in != nil && in.Rejoin != nil
}

// Rejoin prepares a stopped node to join the cluster that another node has recovered, and to bring
// the volumes of its pool along. After an interruption, running it again resumes it.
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
	if !in.Rejoin.Recovered {
		for _, id := range in.Rejoin.Volumes {
			// The class applies only if the volume was never formatted.
			if err := r.volume(in, registry.Volume{ID: id, Class: cluster.Class{Copies: 3}}); err != nil {
				return fmt.Errorf("volume %d: %w", id, err)
			}
		}
		in.Rejoin.Recovered = true
		if err := in.save(r.Dir); err != nil {
			return err
		}
	}
	// The replica of a volume that was moving to or from another pool may be its last one.
	for _, id := range in.Elsewhere {
		if err := moveReplica(r.groupDir(id), unusedDir(r.Dir, id)); err != nil {
			return err
		}
	}
	for _, id := range in.Rejoin.Volumes {
		if err := r.step(fmt.Sprintf("group %d: keeping it", id)); err != nil {
			return err
		}
		if err := moveReplica(r.groupDir(id), keptDir(r.Dir, in.Rejoin.Cluster, id)); err != nil {
			return err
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
	p, err := r.Plan()
	if err != nil {
		return nil, err
	}
	in := r.newIntent(id)
	in.Gap, in.Groups, in.Elsewhere = newGap(in.Recovery), map[cluster.GroupID]recoveryTarget{}, p.volumes(true)
	in.Rejoin = &rejoinIntent{Cluster: id.Cluster}
	for _, g := range p.Groups {
		if g.ID != cluster.ClusterGroup && !g.Elsewhere && !g.Empty {
			in.Rejoin.Volumes = append(in.Rejoin.Volumes, g.ID)
		}
	}
	return in, in.save(r.Dir)
}

// adoptKept offers the replica that Rejoin has kept of a volume that is not open. Once the cluster
// has accepted it, adoptKept puts it in place. The volume must not be opened after an error.
func (vl *volumeLifecycle) adoptKept(info registry.Volume) error {
	id := vl.local.get()
	incarnation, err := parseUUID(id.Incarnation)
	if err != nil || !info.Orphaned() && info.Adopter != incarnation {
		return err
	}
	kept := keptDir(vl.cfg.Dir, id.Cluster, info.ID)
	switch _, err := os.Stat(kept); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Orphaned():
		err := vl.step("adopting a volume", func(ctx context.Context) error {
			_, err := vl.groups.propose0(ctx, &registry.AdoptVolume{ID: info.ID, Node: vl.cfg.Self})
			return err
		})
		return vl.health.explainByGroup0(err)
	}
	vl.log.Warn("a volume continues from the replica that this node has kept", event.Repair.Attr(), "volume", info.Name)
	return moveReplica(kept, vl.groupDir(info.ID))
}
