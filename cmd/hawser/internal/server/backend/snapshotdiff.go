package backend

import (
	"context"
	"errors"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// The bounds of a diff. It is buffered, so that a slow client cannot pin the metadata store.
const (
	maxDiffChanges = 250_000
	maxDiffBytes   = 32 << 20 // total length of the paths
)

var errDiffFull = errors.New("too many changes")

// DiffSnapshots lists the changes below a path between two snapshots. If to is empty, it
// compares with the live files.
func (svc *snapshotService) DiffSnapshots(ctx context.Context, name, from, to string) (out api.SnapshotDiff, err error) {
	vol, rest := splitVolume(name)
	v, err := svc.snapshotVolume(ctx, vol)
	if err != nil {
		return out, err
	}
	state := v.Machine.Snapshot()
	if state == nil {
		return out, cluster.EAGAIN.Errorf("volume %s is closing on this node", vol)
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	view := volume.View{Reader: state}
	var second volume.Snapshot // ID 0 selects the live files
	first, err := findSnapshot(view, from)
	if err == nil && to != "" {
		second, err = findSnapshot(view, to)
	}
	if err != nil {
		return out, err
	}
	diff, err := view.Diff(first.ID, second.ID)
	if err != nil {
		return out, err
	}
	fromIno, toIno, size := inodeAt(diff.From, rest), inodeAt(diff.To, rest), 0
	if fromIno == 0 && toIno == 0 {
		return out, cluster.ENOENT.Errorf("%q exists on neither side of the comparison", name)
	}
	out.Changes = []api.PathChange{}
	err = diff.Paths(ctx, fromIno, toIno, func(p string, c *volume.Change) error {
		p = path.Join("/", vol, rest, p)
		if size += len(p); size > maxDiffBytes || len(out.Changes) == maxDiffChanges {
			return errDiffFull
		}
		out.Changes = append(out.Changes, api.PathChange{FilePath: api.NewFilePath(p), Change: changeName(c)})
		return nil
	})
	if errors.Is(err, errDiffFull) {
		out.Truncated, err = true, nil
	}
	return out, err
}

func changeName(c *volume.Change) string {
	switch {
	case c.From.Ino == 0:
		return "added"
	case c.To.Ino == 0:
		return "removed"
	case c.From.Ino != c.To.Ino:
		return "replaced"
	}
	return "modified"
}
