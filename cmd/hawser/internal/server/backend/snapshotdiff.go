package backend

import (
	"context"
	"encoding/base64"
	"errors"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// The bounds of one page of a diff. A page is buffered, so that a slow client cannot pin the metadata store.
const (
	maxDiffChanges = 250_000
	maxDiffBytes   = 32 << 20 // total length of the paths
)

var errDiffFull = errors.New("too many changes")

// DiffSnapshots lists the changes below a path between two snapshots. If to is empty, it
// compares with the live files. at is empty, or the Next of the previous page.
func (svc *snapshotService) DiffSnapshots(ctx context.Context, name, from, to, at string) (out api.SnapshotDiff, err error) {
	start, err := parseDiffPosition(at)
	if err != nil {
		return out, err
	}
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
	add := func(p, change string) error {
		p = path.Join("/", vol, rest, p)
		if size += len(p); size > maxDiffBytes || len(out.Changes) == maxDiffChanges {
			return errDiffFull
		}
		out.Changes = append(out.Changes, api.PathChange{FilePath: api.NewFilePath(p), Change: change})
		return nil
	}
	diff.OnTooLong(func(p string) error { return add(p, api.ChangeSkipped) })
	next, err := diff.PathsFrom(ctx, fromIno, toIno, start, func(p string, c *volume.Change) error { return add(p, changeName(c)) })
	if errors.Is(err, errDiffFull) {
		out.Truncated, out.Next = true, formatDiffPosition(next)
		return out, nil
	}
	return out, err
}

func formatDiffPosition(p volume.DiffPosition) string {
	var b []byte
	for _, step := range p {
		b = codec.AppendBool(codec.AppendUint64(b, step.Cookie), step.Added)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

func parseDiffPosition(text string) (p volume.DiffPosition, err error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	d := codec.NewDec(b)
	for d.Len() > 0 && d.Err() == nil {
		p = append(p, volume.DiffStep{Cookie: d.Uint64(), Added: d.Bool()})
	}
	if err != nil || d.Done() != nil {
		return nil, cluster.EINVAL.Errorf("the position is malformed: pass the field \"next\" of the previous page")
	}
	return p, nil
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
