package rollback

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
)

// parallelFiles is how many files are changed at once, so that their commands share syncs.
const parallelFiles = 16

var errDeleted = cluster.EINVAL.Errorf("a snapshot that the rollback needs was deleted")

// conflicts are the errors of a step whose files a client has changed since the undo snapshot.
var conflicts = []cluster.Errno{cluster.ECONFLICT, cluster.EEXIST, cluster.ENOENT, cluster.ESTALE, cluster.ENOTEMPTY, cluster.ENOTDIR, cluster.EISDIR}

// An execution carries out a plan. The undo snapshot does not have what clients write
// meanwhile, so a step that meets such a change leaves it alone, and the others continue.
type execution struct {
	Worker
	*plan
	before volume.SnapshotView

	mu           sync.Mutex
	progress     Progress
	skipped      int
	firstSkipped string
}

func (x *execution) run(ctx context.Context) error {
	for _, stage := range []func() error{
		func() error { return x.restartAges(ctx) },
		func() error { return each(ctx, x, x.removeFiles, parallelFiles, x.remove) },
		func() error { return each(ctx, x, x.removeDirs, 1, x.remove) },
		func() error { return each(ctx, x, x.moveAside, 1, x.setAside) },
		// A directory gets its permissions before its old files return to it.
		func() error { return each(ctx, x, x.dirs, 1, x.restore) },
		func() error { return each(ctx, x, x.files, parallelFiles, x.restore) },
		func() error { return each(ctx, x, x.removeLast, 1, x.remove) },
		func() error { return each(ctx, x, x.times, parallelFiles, x.setTimes) },
	} {
		if err := stage(); err != nil {
			return err
		}
	}
	if x.skipped > 0 {
		return cluster.ECONFLICT.Errorf("clients changed the tree during the rollback, so it skipped %d steps, the first at %q: stop those clients", x.skipped, x.firstSkipped)
	}
	return x.Volume.Sync(ctx)
}

// restartAges keeps rules from deleting what is about to get its old place or its old times back. A new
// inode needs nothing, because ages count from its creation.
func (x *execution) restartAges(ctx context.Context) error {
	var inos []cluster.Ino
	for _, n := range slices.Concat(x.dirs, x.files) {
		if n.ino != 0 {
			inos = append(inos, n.ino)
		}
	}
	for part := range slices.Chunk(inos, volume.MaxRestartedAges) {
		if err := x.commit(ctx, volume.RestartAges{Inos: part}); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) location() string    { return n.path }
func (s *surplus) location() string { return s.path }

// each runs one stage. With a limit of 1, the steps run in order.
func each[T interface{ location() string }](parent context.Context, x *execution, items []T, limit int, step func(context.Context, T) error) error {
	g, ctx := errgroup.WithContext(parent)
	g.SetLimit(limit)
	for _, item := range items {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error { return x.finishStep(item.location(), step(ctx, item)) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return parent.Err()
}

func (x *execution) finishStep(at string, err error) error {
	if deleted := x.checkSnapshots(); deleted != nil {
		return deleted
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if errno, _ := errors.AsType[cluster.Errno](err); slices.Contains(conflicts, errno) {
		if x.skipped++; x.skipped == 1 {
			x.firstSkipped = at
		}
	} else if err != nil {
		return fmt.Errorf("%q: %w", at, err)
	}
	x.progress.Done++
	x.Report(x.progress)
	return nil
}

// checkSnapshots fails if what was read from the two snapshots so far may be incomplete.
func (x *execution) checkSnapshots() error {
	if x.snapshot.Err() != nil || x.before.Err() != nil {
		return errDeleted
	}
	return nil
}

func (x *execution) propose(ctx context.Context, c fsm.Body) ([]byte, error) {
	if err := errors.Join(ctx.Err(), x.checkSnapshots()); err != nil {
		return nil, err
	}
	return x.Propose(ctx, c)
}

func (x *execution) commit(ctx context.Context, c fsm.Body) error {
	_, err := x.propose(ctx, c)
	return err
}

// commitIf executes c unless the inode has changed since it had the attributes a, and updates a.
func (x *execution) commitIf(ctx context.Context, a *cluster.Attr, c fsm.Body) (volume.AttrResult, error) {
	body, err := x.propose(ctx, volume.IfUnchanged{Ino: a.Ino, Change: a.Change, Command: c})
	if err != nil {
		return volume.AttrResult{}, err
	}
	result, err := volume.DecodeAttrResult(body)
	*a = result.Attr
	return result, err
}

// saved returns the live version of an inode, or ECONFLICT unless the undo snapshot has its
// contents and attributes. The rollback itself changes link counts and the times of directories.
func (x *execution) saved(ctx context.Context, ino cluster.Ino) (*version, error) {
	if err := x.Volume.Sync(ctx); err != nil {
		return nil, err
	}
	then, now := load(x.before.View, ino), load(x.Volume.View(), ino)
	if now.Type == cluster.TypeDirectory {
		then.Mtime = now.Mtime
	}
	if !then.sameContents(now) || !then.sameAttributes(now) {
		return nil, cluster.ECONFLICT
	}
	return now, nil
}

// remove removes an empty directory or a file, if the undo snapshot has its present state.
func (x *execution) remove(ctx context.Context, s *surplus) error {
	for retried := false; ; retried = true {
		have, err := x.saved(ctx, s.ino)
		if err != nil {
			return err
		}
		// Another step may remove the file's other names meanwhile, which also changes it.
		_, err = x.commitIf(ctx, &have.Attr, volume.Remove{Dir: s.dir, Name: s.name})
		if !errors.Is(err, cluster.ECONFLICT) || retried {
			return err
		}
	}
}

// setAside frees the name of s. It stays in its directory, and so under the same permissions and quota.
func (x *execution) setAside(ctx context.Context, s *surplus) error {
	return x.move(ctx, s, s.dir, fmt.Sprintf(".hawser-rollback-%d-%016x", x.before.Info.ID, rand.Uint64()))
}

// move renames s, unless that would replace something.
func (x *execution) move(ctx context.Context, s *surplus, dir cluster.Ino, name string) error {
	rename := volume.Rename{FromDir: s.dir, FromName: s.name, ToDir: dir, ToName: name}
	err := x.commit(ctx, volume.IfUnchanged{Ino: s.ino, Command: rename})
	if err == nil {
		s.dir, s.name = dir, name
	}
	return err
}

// restore gives n its contents, attributes and names. A command for a directory that could
// not be created fails with ESTALE, because no inode has the number 0.
func (x *execution) restore(ctx context.Context, n *node) (err error) {
	want, have, names := load(x.snapshot.View, n.source), &version{view: x.before.View}, n.names
	if n.ino == 0 {
		if have.Attr, err = x.create(ctx, want, names[0]); err != nil {
			return err
		}
		n.ino, names = have.Ino, names[1:]
	} else if n.reset {
		if have, err = x.saved(ctx, n.ino); err != nil {
			return err
		}
	}
	if n.reset {
		if err := x.setAttributes(ctx, want, have); err != nil {
			return err
		}
	}
	if n.from != nil {
		if err := x.move(ctx, n.from, names[0].dir.ino, names[0].name); err != nil {
			return err
		}
		names = names[1:]
	}
	for _, to := range names {
		if err := x.commit(ctx, volume.Link{Ino: n.ino, Dir: to.dir.ino, Name: to.name}); err != nil {
			return err
		}
	}
	return nil
}

// create makes an inode that shares the data of want, and has no permissions so far.
func (x *execution) create(ctx context.Context, want *version, at name) (cluster.Attr, error) {
	body, err := x.propose(ctx, volume.Create{
		Dir: at.dir.ino, Name: at.name, Type: want.Type, How: volume.Guarded, Gen: max(1, rand.Uint32()),
		Target: want.target(), Major: want.Major, Minor: want.Minor,
		Attr: permissions(&cluster.Attr{Type: want.Type, UID: want.UID, GID: want.GID}),
	})
	if err != nil {
		return cluster.Attr{}, err
	}
	created, err := volume.DecodeCreateResult(body)
	if err != nil {
		return cluster.Attr{}, err
	}
	a := created.Attr
	if a.Class != want.Class && (a.Type == cluster.TypeRegular || a.Type == cluster.TypeDirectory) {
		if _, err := x.commitIf(ctx, &a, volume.SetClass{Ino: a.Ino, Class: want.Class}); err != nil {
			return a, err
		}
	}
	for off := uint64(0); a.Type == cluster.TypeRegular && off < want.Size; {
		step, err := x.commitIf(ctx, &a, volume.Clone{Snapshot: x.snapshot.Info.ID, Src: want.Ino, Dst: a.Ino, SrcOff: off, DstOff: off, Len: want.Size - off, Base: off})
		if err != nil || !step.More {
			return a, err
		}
		if step.Done <= off {
			return a, cluster.EINTERNAL
		}
		off = step.Done
	}
	return a, nil
}

// permissions returns the change that gives an inode the owners, mode and ACL of a. The ACL
// that only restates a mode is not stored, so it removes an existing or inherited one.
func permissions(a *cluster.Attr) cluster.SetAttr {
	set := cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID | cluster.SetMode, UID: a.UID, GID: a.GID, Mode: a.Mode}
	if a.Type != cluster.TypeSymlink {
		set.Mask, set.ACL = set.Mask|cluster.SetACL, acl.ForSetAttr(a)
	}
	return set
}

// setAttributes gives the live inode of have the attributes of want.
func (x *execution) setAttributes(ctx context.Context, want, have *version) error {
	surplus, missing := have.xattrsNotIn(want), want.xattrsNotIn(have)
	for name := range surplus {
		if _, err := x.commitIf(ctx, &have.Attr, volume.RemoveXattr{Ino: have.Ino, Name: name}); err != nil {
			return err
		}
	}
	for name, value := range missing {
		if _, err := x.commitIf(ctx, &have.Attr, volume.SetXattr{Ino: have.Ino, Name: name, Value: value}); err != nil {
			return err
		}
	}
	var set cluster.SetAttr
	if !want.samePermissions(have) {
		set = permissions(&want.Attr)
	}
	_, err := x.commitIf(ctx, &have.Attr, volume.SetAttr{Ino: have.Ino, Attr: withTimes(set, want)})
	return err
}

func withTimes(set cluster.SetAttr, want *version) cluster.SetAttr {
	set.Mask, set.Atime, set.Mtime = set.Mask|cluster.SetAtime|cluster.SetMtime, want.Atime, want.Mtime
	return set
}

func (x *execution) setTimes(ctx context.Context, dir *node) error {
	return x.commit(ctx, volume.SetAttr{Ino: dir.ino, Attr: withTimes(cluster.SetAttr{}, load(x.snapshot.View, dir.source))})
}
