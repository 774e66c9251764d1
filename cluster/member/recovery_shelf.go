package member

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
	"github.com/hawserfs/hawser/internal/fsync"
)

// A shelf holds the replicas that a node has taken out of their groups. Each has a directory below
// kept/UUID, with the layout of a data directory, so that `data export` can read it. After a crash
// at any step a replica is complete in exactly one place.
type shelf struct {
	node Recoverer // of the node's data directory
	dir  string
}

// keptFile describes a kept replica as it was when it left its group.
const keptFile = "kept.json"

// shelf returns the node's shelf for the cluster with the given UUID.
func (r *Recoverer) shelf(uuid string) shelf {
	return shelf{node: *r, dir: filepath.Join(r.Dir, "kept", uuid)}
}

// in returns a Recoverer for the replicas of another directory.
func (s shelf) in(dir string) *Recoverer {
	r := s.node
	r.Dir = dir
	return &r
}

// place returns a Recoverer for the directory of a kept replica.
func (s shelf) place(id cluster.VolumeID, k registry.KeptReplica) *Recoverer {
	return s.in(filepath.Join(s.dir, fmt.Sprintf("%d-%d-%d", id, k.Term, k.Index)))
}

// list returns the kept replicas of each volume.
func (s shelf) list() (map[cluster.VolumeID][]registry.KeptReplica, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	kept := map[cluster.VolumeID][]registry.KeptReplica{}
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		dir := filepath.Join(s.dir, e.Name())
		volumes, err := replicasIn(dir)
		if err != nil {
			return nil, err
		}
		for _, id := range volumes {
			k := registry.KeptReplica{Node: s.node.Self}
			text, err := os.ReadFile(filepath.Join(dir, keptFile))
			if err == nil {
				err = json.Unmarshal(text, &k)
			}
			if err != nil {
				return nil, fmt.Errorf("failed to read the kept replica in %s; move it elsewhere to go on without it: %w", dir, err)
			}
			kept[id] = append(kept[id], k)
		}
	}
	return kept, nil
}

// convert shelves the replicas that earlier releases have kept directly below the UUID.
func (s shelf) convert() error {
	volumes, err := replicasIn(s.dir)
	for _, id := range volumes {
		err = errors.Join(err, s.keep(s.dir, id))
	}
	return err
}

// keep moves a volume's closed replica from a data directory to the shelf, if there is one.
// A damaged one must not continue, and is left for an export.
func (s shelf) keep(data string, id cluster.VolumeID) error {
	from := s.in(data).groupDir(id)
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Stat(filepath.Join(from, replica.DamageFile)); err == nil {
		return moveReplica(from, unusedDir(s.node.Dir, id))
	}
	k, err := s.describe(data, id)
	switch {
	case errors.Is(err, cluster.ECORRUPT):
		return moveReplica(from, unusedDir(s.node.Dir, id))
	case err != nil:
		return err
	case k.Index == 0:
		return errors.Join(os.RemoveAll(from), fsync.Dir(filepath.Dir(from)))
	}
	text, err := json.Marshal(k)
	if err != nil {
		return err
	}
	to := s.place(id, k)
	if err := errors.Join(os.RemoveAll(to.Dir), os.MkdirAll(to.Dir, 0o750), fsync.Dir(s.node.Dir)); err != nil {
		return err
	}
	if err := fsync.WriteFile(filepath.Join(to.Dir, keptFile), append(text, '\n')); err != nil {
		return err
	}
	return moveReplica(from, to.groupDir(id))
}

// describe inspects a closed replica in a data directory.
func (s shelf) describe(data string, id cluster.VolumeID) (k registry.KeptReplica, err error) {
	generation, err := readGeneration(data, id)
	if err != nil {
		return k, err
	}
	scratch := filepath.Join(s.node.Dir, scratchDir)
	if err := errors.Join(os.RemoveAll(scratch), os.Mkdir(scratch, 0o700)); err != nil {
		return k, err
	}
	err = s.in(data).plan(scratch, id, volume.New, func(_ *fsm.Machine, g GroupPlan) error {
		k = g.replica(generation)
		return nil
	})
	return k, errors.Join(err, os.RemoveAll(scratch))
}

// restore recovers a kept replica for a new generation, and makes it the node's replica. After an
// interruption, running it again resumes it.
func (s shelf) restore(info registry.Volume, k registry.KeptReplica, generation uint64, g gap) error {
	at := s.place(info.ID, k)
	in, err := loadIntent(at.Dir)
	if err != nil {
		return err
	}
	if in == nil || in.Generation != generation {
		in = &recoveryIntent{Time: cluster.Time(at.Now().UnixNano()), Gap: g, Generation: generation, Groups: map[cluster.GroupID]recoveryTarget{}}
	}
	if err := at.volume(in, info); err != nil {
		return err
	}
	if err := at.step("putting the replica in place"); err != nil {
		return err
	}
	if err := moveReplica(at.groupDir(info.ID), s.node.groupDir(info.ID)); err != nil {
		return err
	}
	return os.RemoveAll(at.Dir)
}

// discard takes a replica that is no longer needed off the shelf. It is left for an export.
func (s shelf) discard(id cluster.VolumeID, k registry.KeptReplica) error {
	at := s.place(id, k)
	if err := moveReplica(at.groupDir(id), unusedDir(s.node.Dir, id)); err != nil {
		return err
	}
	return os.RemoveAll(at.Dir)
}

// unusedDir returns where a recovery leaves the last replica of a volume that cannot continue.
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

// replicasIn returns the volumes of which a data directory has a replica.
func replicasIn(data string) (volumes []cluster.VolumeID, _ error) {
	entries, err := os.ReadDir(filepath.Join(data, "groups"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if id, err := strconv.ParseUint(e.Name(), 10, 32); err == nil && id > 0 {
			volumes = append(volumes, cluster.VolumeID(id))
		}
	}
	return volumes, nil
}

// generationFile holds the generation of a volume's replica, unless that is 0. It is outside the
// replica's directory, which a rebuild replaces.
func generationFile(data string, id cluster.VolumeID) string {
	return filepath.Join(data, "groups", "generations", fmt.Sprint(uint32(id)))
}

func readGeneration(data string, id cluster.VolumeID) (uint64, error) {
	file := generationFile(data, id)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	generation, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s is corrupt: copy it from another node of the pool: %w", file, err)
	}
	return generation, nil
}

func writeGeneration(data string, id cluster.VolumeID, generation uint64) error {
	if generation == 0 {
		return nil
	}
	file := generationFile(data, id)
	dir := filepath.Dir(file)
	if err := errors.Join(os.MkdirAll(dir, 0o750), fsync.Dir(filepath.Dir(dir))); err != nil {
		return err
	}
	return fsync.WriteFile(file, fmt.Appendf(nil, "%d\n", generation))
}
