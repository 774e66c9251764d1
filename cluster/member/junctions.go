package member

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/runner"
)

// Junctions adds and removes junctions. A junction is a record in group 0 and a pin in its
// parent volume, and no command changes both. The record therefore states the intent first:
//
//	add:     JunctionAdding     PinJunction      JunctionActive
//	remove:  JunctionRemoving   UnpinJunction    JunctionRemoved
//
// Every step can be repeated, also by two nodes at once, and Settle continues from any of them.
// A pin that arrives after its record is gone is released again.
//
// # Invariants
//
// The directory of an active junction is pinned, because only JunctionRemoving or a missing
// record allows an unpin, and neither is followed by JunctionActive.
//
// Every node delays lookups of the directory before the pin changes (Junctions.finish), so no
// client caches the old entry under the new change attribute of the directory above.
type Junctions struct {
	groups  *groupSet
	exports *Exports
}

// Junctions returns the component that adds and removes junctions.
func (n *Node) Junctions() Junctions { return Junctions{n.groups, n.exports} }

// Add places the volume target on the empty directory at a clean path in v. It returns when
// every node that serves clients has the junction. It can be repeated.
func (js Junctions) Add(ctx context.Context, v *Volume, at string, target registry.Volume) (registry.Junction, error) {
	if err := v.Sync(ctx); err != nil {
		return registry.Junction{}, err
	}
	dirs, err := junctionDirs(v.View(), at)
	if err != nil {
		return registry.Junction{}, err
	}
	body, err := js.groups.propose0(ctx, &registry.AddJunction{Parent: v.Info.ID, Target: target.ID, Path: at, Dirs: dirs})
	if err != nil {
		return registry.Junction{}, junctionError(target.Name, err)
	}
	j, ok := registry.DecodeJunction(body)
	if !ok {
		return j, cluster.EINTERNAL
	}
	if err := js.finish(ctx, v, j); err != nil {
		return j, err
	}
	j.State = registry.JunctionActive
	return j, nil
}

// CheckJunctionPath returns ENAMETOOLONG if a path within a volume is too long for a junction.
func CheckJunctionPath(at string) error {
	if len(at) > volume.MaxJunctionPath || strings.Count(at, "/") > volume.MaxJunctionDepth {
		return cluster.ENAMETOOLONG.Errorf("a junction's path in its volume can have at most %d bytes and %d names", volume.MaxJunctionPath, volume.MaxJunctionDepth)
	}
	return nil
}

// junctionDirs returns the directories on a path, if a junction can be placed there.
func junctionDirs(v volume.View, at string) (dirs []registry.JunctionDir, _ error) {
	if err := CheckJunctionPath(at); err != nil {
		return nil, err
	}
	dir := cluster.RootIno
	for name := range strings.SplitSeq(at[1:], "/") {
		e, ok := v.Lookup(dir, name)
		switch {
		case !ok:
			return nil, cluster.ENOENT.Errorf("there is no directory %q: create it first", name)
		case e.Type != cluster.TypeDirectory:
			return nil, cluster.ENOTDIR.Errorf("%q is not a directory", name)
		case strings.HasPrefix(name, ".hawser-"):
			return nil, cluster.EINVAL.Errorf("%q is the temporary directory of a background job", name)
		}
		dir, dirs = e.Ino, append(dirs, registry.JunctionDir{Ino: e.Ino, Gen: e.Gen})
	}
	switch {
	case v.IsJunction(dir):
	case v.EntryCount(dir) > 0:
		return nil, pinError(cluster.ENOTEMPTY)
	case v.Immutable(dir):
		return nil, pinError(cluster.EROFS)
	}
	return dirs, nil
}

// junctionError explains why group 0 has refused a junction.
func junctionError(target string, err error) error {
	switch errno, _ := errors.AsType[cluster.Errno](err); errno {
	case cluster.EEXIST:
		return errno.Errorf("the directory already has a junction: see `hawser junction list`")
	case cluster.EMLINK:
		return errno.Errorf("volume %s is already in a junction, and can be in only one: see `hawser junction list`", target)
	case cluster.ELOOP:
		return errno.Errorf("volume %s would contain itself", target)
	case cluster.ENOENT:
		return errno.Errorf("one of the two volumes has been deleted")
	case cluster.ENOSPC:
		return errno.Errorf("the cluster has reached the limit of %d junctions", registry.MaxJunctions)
	}
	return err
}

// pinError explains why a volume refuses a pin. It returns nil for any other error.
func pinError(err error) error {
	switch errno, _ := errors.AsType[cluster.Errno](err); errno {
	case cluster.ENOTEMPTY:
		return errno.Errorf("the directory is not empty: a junction would hide its files")
	case cluster.EROFS:
		return errno.Errorf("the directory is in a sealed dataset or a read-only mirror")
	case cluster.ECONFLICT:
		return errno.Errorf("the directory, or one above it, has been moved or removed")
	}
	return nil
}

// releaseTimeout bounds the wait for another pool to release a pin.
const releaseTimeout = 30 * time.Second

// Remove removes a junction. If this node has no replica of the parent volume, it waits for that
// volume's leader to release the pin. Even if that fails, the junction no longer leads anywhere.
func (js Junctions) Remove(ctx context.Context, j registry.Junction) error {
	if err := js.advance(ctx, &j, registry.JunctionRemoving); err != nil && !errors.Is(err, cluster.ECONFLICT) {
		return err
	}
	j.State = registry.JunctionRemoving
	if v, err := js.groups.Volume(j.Parent); err == nil {
		return js.finish(ctx, v, j)
	}
	soon, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	err := js.groups.until(soon, "the leader of the junction's volume to release its directory", func() bool {
		r, err := js.groups.Registry()
		return err == nil && r.Junction(j.ID).State == registry.JunctionRemoved
	})
	if err != nil {
		return err
	}
	return js.propagate(ctx)
}

// Settle completes the interrupted changes of a volume's junctions, and makes its pins match the
// records in group 0. It contacts no other node if the local replicas show nothing to do.
func (js Junctions) Settle(ctx context.Context, v *Volume) error {
	r, err := js.groups.Registry()
	if err != nil {
		return err
	}
	if stray, unfinished := compareJunctions(v.View().Junctions(), r, v.Info.ID); len(stray)+len(unfinished) == 0 {
		v.lostJunctions.Store(nil)
		return nil
	}
	if err := v.Sync(ctx); err != nil {
		return err
	}
	// Read the pins first. The record of each is older than it, so none is mistaken for a stray one.
	pins := v.View().Junctions()
	if r, err = js.groups.RegistryAt(ctx); err != nil {
		return err
	}
	stray, unfinished := compareJunctions(pins, r, v.Info.ID)
	var faults []error
	for _, pin := range stray {
		faults = append(faults, v.Commit(ctx, volume.UnpinJunction{ID: pin.ID}))
	}
	var lost []uint64
	for _, j := range unfinished {
		switch err := js.finish(ctx, v, j); {
		case errors.Is(err, errJunctionLost):
			lost = append(lost, j.ID)
		case err != nil:
			faults = append(faults, fmt.Errorf("junction %q: %w", path.Join("/", v.Name(), j.Path), err))
		}
	}
	v.lostJunctions.Store(&lost)
	if err := errors.Join(faults...); err != nil || len(lost) == 0 {
		return err
	}
	return runner.Expected(errJunctionLost) // health names each one
}

// errJunctionLost means that the directory of an active junction cannot be pinned.
var errJunctionLost = errors.New("a recovery has lost the junction's directory: remove the junction, and add it again on an empty directory")

// compareJunctions returns the pins of a volume that have no record, and its junctions that are
// changing or lack their pin. An active one can lack it only after a recovery.
func compareJunctions(pins []volume.Junction, r registry.View, id cluster.VolumeID) (stray []volume.Junction, unfinished []registry.Junction) {
	pinned := map[uint64]bool{}
	for _, pin := range pins {
		if j := r.Junction(pin.ID); j.Parent == id && j.Path == pin.Path {
			pinned[pin.ID] = true
		} else {
			stray = append(stray, pin)
		}
	}
	return stray, slices.DeleteFunc(r.Junctions(), func(j registry.Junction) bool {
		return j.Parent != id || j.State == registry.JunctionActive && pinned[j.ID]
	})
}

// finish takes the steps that follow the state of j. If the volume refuses the pin of a new
// junction, it removes the junction and returns the reason.
func (js Junctions) finish(ctx context.Context, v *Volume, j registry.Junction) error {
	if err := js.propagate(ctx); err != nil {
		return err
	}
	var refusal error
	if j.State != registry.JunctionRemoving {
		pin := volume.Junction{ID: j.ID, Target: j.Target, Path: j.Path}
		for _, dir := range j.Dirs {
			pin.Dirs = append(pin.Dirs, dir.Ino)
		}
		err := v.Commit(ctx, volume.PinJunction{Junction: pin})
		switch refusal = pinError(err); {
		case err == nil:
			return js.conclude(ctx, j, registry.JunctionActive)
		case refusal == nil:
			return err
		case j.State == registry.JunctionActive:
			return fmt.Errorf("%w; %w", refusal, errJunctionLost)
		}
		if err := js.conclude(ctx, j, registry.JunctionRemoving); err != nil {
			return refusal // another node has removed it, or Settle tries again
		}
	}
	if err := v.Commit(ctx, volume.UnpinJunction{ID: j.ID}); err != nil {
		return errors.Join(refusal, err)
	}
	return errors.Join(refusal, js.conclude(ctx, j, registry.JunctionRemoved))
}

// conclude advances a junction, and waits until every node that serves clients has the change.
func (js Junctions) conclude(ctx context.Context, j registry.Junction, state registry.JunctionState) error {
	if err := js.advance(ctx, &j, state); err != nil {
		return err
	}
	return js.propagate(ctx)
}

func (js Junctions) advance(ctx context.Context, j *registry.Junction, state registry.JunctionState) error {
	_, err := js.groups.propose0(ctx, &registry.AdvanceJunction{ID: j.ID, State: state})
	if errors.Is(err, cluster.ECONFLICT) {
		return cluster.ECONFLICT.Errorf("another command has removed the junction")
	}
	return err
}

func (js Junctions) propagate(ctx context.Context) error {
	_, err := js.exports.propagate(ctx, 0)
	return err
}

// loadJunctions returns the junctions as the export table has them.
func loadJunctions(r registry.View) exports.Junctions {
	version := r.JunctionsVersion() // read first, so that a concurrent change causes another load
	var list []exports.Junction
	for _, record := range r.Junctions() {
		j := exports.Junction{ID: record.ID, Parent: record.Parent, Target: record.Target, Path: record.Path, Active: record.State == registry.JunctionActive}
		for _, dir := range record.Dirs {
			j.Dirs = append(j.Dirs, exports.Dir{Volume: record.Parent, Ino: dir.Ino, Gen: dir.Gen})
		}
		list = append(list, j)
	}
	return exports.NewJunctions(version, list)
}
