package vfs_test

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/vfstest"
)

// newBoundedEnv returns an env whose volume applies the bounds of feature level 6.
func newBoundedEnv(t *testing.T) *env {
	e := newEnv(t, relaxed, nil)
	e.group.do(t, volume.StepAudit{})
	return e
}

// striped creates a file of Alice's with 3 × MaxPunch extents, each one byte b at an even offset.
func (e *env) striped(name string, b byte) vfs.File {
	f := e.create(name)
	for i := range uint64(3 * volume.MaxPunch) {
		e.write(f, 2*i, []byte{b})
	}
	_, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetMode | cluster.SetUID, Mode: 0o4644, UID: vfstest.Alice.UID}, false)
	e.wantErrno(err, cluster.OK)
	return f
}

const stripedSize = 6*volume.MaxPunch - 1

// before calls fn before each command of a kind.
func (e *env) before(kind fsm.Kind, fn func()) {
	e.group.faults(func(cmd []byte) fault {
		if env, _, _ := fsm.ParseCommand(cmd); env.Kind == kind {
			fn()
		}
		return none
	})
}

func TestTruncationOfManyExtents(t *testing.T) {
	for name, truncate := range map[string]func(e *env, r *vfs.Request, f vfs.File) (vfs.Attr, error){
		"to one byte": func(e *env, r *vfs.Request, f vfs.File) (vfs.Attr, error) {
			return e.Setattr(r, f, vfs.SetAttr{Mask: cluster.SetSize, Size: 1}, false)
		},
		"to one byte with a mode": func(e *env, r *vfs.Request, f vfs.File) (vfs.Attr, error) {
			return e.Setattr(r, f, vfs.SetAttr{Mask: cluster.SetSize | cluster.SetMode, Size: 1, Mode: 0o644}, false)
		},
		"create": func(e *env, r *vfs.Request, _ vfs.File) (vfs.Attr, error) {
			res, err := e.Create(r, e.root(), "f", vfs.CreateArgs{Type: cluster.TypeRegular, Attr: vfs.SetAttr{Mask: cluster.SetSize}})
			if err == nil && res.Set != cluster.SetSize {
				t.Errorf("create reports the attributes %#x as set, want the size", res.Set)
			}
			return res.Attr, err
		},
		"to nothing": func(e *env, r *vfs.Request, f vfs.File) (vfs.Attr, error) {
			return e.Setattr(r, f, vfs.SetAttr{Mask: cluster.SetSize}, false)
		},
		"to one byte with a guard": func(e *env, r *vfs.Request, f vfs.File) (vfs.Attr, error) {
			a, _ := e.view().Inode(f.Ino)
			r.RequireCtime(a.Ctime)
			return e.Setattr(r, f, vfs.SetAttr{Mask: cluster.SetSize, Size: 1}, false)
		},
	} {
		e := newBoundedEnv(t)
		f := e.striped("f", 1)
		_, err := e.Setattr(req(), e.root(), vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o755}, false)
		e.wantErrno(err, cluster.OK)
		steps := 0
		e.before(volume.KindPunch, func() { steps++ })
		if _, err := truncate(e, vfs.NewRequest(t.Context(), vfstest.Bob), f); err == nil || steps > 0 {
			t.Errorf("%s without permission: got %v after %d steps, want an error and no step", name, err, steps)
		}
		a, err := truncate(e, vfs.NewRequest(t.Context(), vfstest.Alice), f)
		size := uint64(strings.Count(name, "one byte"))
		if err != nil || a.Size != size || a.Used != size || a.Mode != 0o644 || (steps == 0) != (size == 0) {
			t.Errorf("%s: got %v and %+v after %d steps, want %d bytes, mode 644, and steps only if a byte is left", name, err, a, steps, size)
		}
	}
}

func TestLargeCloneUnderAQuotaIsAllOrNothing(t *testing.T) {
	e := newBoundedEnv(t)
	src, dst := e.striped("src", 1), e.create("dst")
	e.write(dst, 0, []byte("old"))
	used := e.view().Usage().Bytes

	e.limitVolume(used + 2*volume.MaxPunch) // room for two of the three steps
	e.wantErrno(e.Clone(req(), src, 0, dst, 0, 0), cluster.EDQUOT)
	if got := e.read(dst, 0, stripedSize); string(got) != "old" {
		t.Fatalf("the refused clone left %d bytes, want the old 3", len(got))
	}

	e.limitVolume(used + 3*volume.MaxPunch)
	other, steps := e.create("other"), 0
	e.before(volume.KindClone, func() {
		if steps++; steps == 2 { // another client takes the room
			e.group.do(t, volume.Punch{Ino: other.Ino, Len: 2 * volume.MaxPunch, Extend: true, Reserve: true, Capacity: 1 << 40})
		}
	})
	e.wantErrno(e.Clone(req(), src, 0, dst, 0, 0), cluster.OK)
	if steps != 3 || !bytes.Equal(e.read(dst, 0, stripedSize), e.read(src, 0, stripedSize)) {
		t.Errorf("after %d steps, want a copy of the source after 3", steps)
	}
}

// tinyExtents creates a file of size bytes, each of which is an extent.
func (e *env) tinyExtents(size uint64) vfs.File {
	f := e.create("f")
	e.write(f, 0, []byte{1})
	for n := uint64(1); n < size; n *= 2 {
		e.wantErrno(e.Clone(req(), f, 0, f, n, min(n, size-n)), cluster.OK)
	}
	return f
}

func TestWriteOverTinyExtentsIsCommittedInPieces(t *testing.T) {
	for _, class := range []cluster.Class{strict, relaxed} {
		e := newEnv(t, class, nil)
		e.group.do(t, volume.StepAudit{})
		const size = 2 * cluster.MaxInline
		f := e.tinyExtents(size)
		want := make([]byte, size+100)
		for i := range want {
			want[i] = byte(i % 251)
		}
		commits := 0
		e.before(volume.KindCommitExtents, func() { commits++ })
		e.write(f, 0, want)
		if !bytes.Equal(e.read(f, 0, 2*size), want) || commits != 4 {
			t.Errorf("%v: after %d commits, want the new data after a refusal and 3 pieces", class, commits)
		}
	}
}

// TestReplayOfWriteInPieces repeats a write of two pieces after another write. The replay must execute if the first
// attempt has ended between the pieces, and must not if that attempt was complete.
func TestReplayOfWriteInPieces(t *testing.T) {
	const size = 2 * cluster.MaxInline
	old, later := fill('a', size), fill('z', size)
	for name, c := range map[string]struct {
		cancelAt, commits int // the first commit is the one that is refused
		errno             cluster.Errno
		written           int
		afterReplay       []byte
	}{
		"complete":    {commits: 3, written: size, afterReplay: later},
		"interrupted": {cancelAt: 2, commits: 2, errno: cluster.EAGAIN, written: size / 2, afterReplay: old},
	} {
		t.Run(name, func(t *testing.T) {
			e := newBoundedEnv(t)
			f := e.tinyExtents(cluster.MaxInline + 1)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			commits := 0
			e.before(volume.KindCommitExtents, func() {
				commits++
				if commits == c.cancelAt {
					cancel()
				}
			})
			r := vfs.NewRequest(ctx, vfs.Cred{})
			r.SetOrigin(originOf(1, 0), false)
			e.wantErrno(errOf(e.Write(r, f, 0, old)), c.errno)
			if commits != c.commits {
				t.Errorf("got %d commits, want %d", commits, c.commits)
			}
			if got := bytes.Count(e.read(f, 0, size), old[:1]); got != c.written {
				t.Errorf("%d bytes are written, want %d", got, c.written)
			}

			e.write(f, 0, later)
			replay := req()
			replay.SetOrigin(originOf(1, 0), true)
			e.wantErrno(errOf(e.Write(replay, f, 0, old)), cluster.OK)
			e.wantContent(f, c.afterReplay)
		})
	}
}

// TestWriteIsPutAgainAfterSetChange lets the first puts of a write name an epoch that their set does not have.
// Pieces help neither a write over few extents nor one that is a single piece, so each must be put again as a whole.
func TestWriteIsPutAgainAfterSetChange(t *testing.T) {
	for name, c := range map[string]struct {
		extents           uint64
		size, stale, puts int
		errno             cluster.Errno
	}{
		"over few extents":          {extents: 1, size: 3 * cluster.MaxInline, stale: 1, puts: 2},
		"one piece, until it fails": {extents: volume.MaxPunch + 1, size: cluster.MaxInline, stale: 20, puts: 6, errno: cluster.EAGAIN},
	} {
		t.Run(name, func(t *testing.T) {
			placer := &stalePlacer{stale: c.stale}
			e := newEnv(t, strict, func(cfg *vfs.Config) {
				placer.blobs, cfg.Placer = cfg.Placer.(*blobs), placer
				cfg.MaxInlineBytes = 1 // a piece needs a blob too
			})
			f := e.tinyExtents(c.extents)
			e.wantErrno(errOf(e.Write(req(), f, 0, fill('a', c.size))), c.errno)
			if e.blobs.puts != c.puts {
				t.Errorf("got %d puts, want %d", e.blobs.puts, c.puts)
			}
		})
	}
}

// A stalePlacer reports a wrong epoch for its first puts.
type stalePlacer struct {
	*blobs
	stale int // the number of such puts that remain
}

func (p *stalePlacer) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	placed, abandoned, err := p.blobs.Place(ctx, g, o, alloc, data)
	if p.stale > 0 {
		p.stale--
		placed.Epoch++
	}
	return placed, abandoned, err
}
