package vfs_test

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/vfstest"
)

// fragmented creates a file of Alice's with more extents than one command frees.
func (e *env) fragmented(mode uint32) vfs.File {
	f := e.create("f")
	for i := range uint64(volume.MaxPunch + 100) {
		e.write(f, i<<16, []byte("data"))
	}
	set := vfs.SetAttr{Mask: cluster.SetMode | cluster.SetUID, Mode: mode, UID: vfstest.Alice.UID}
	if _, err := e.Setattr(req(), f, set, false); err != nil {
		e.Fatal(err)
	}
	return f
}

func TestRefusedTruncateChangesNothing(t *testing.T) {
	e := newEnv(t, relaxed, nil)
	f := e.fragmented(0o4777)
	was, _ := e.view().Inode(f.Ino)
	for mask, want := range map[vfs.SetMask]error{
		cluster.SetMtime: cluster.EPERM, cluster.SetAtime: cluster.EPERM, cluster.SetMode: cluster.EPERM,
		cluster.SetUID: cluster.EPERM, cluster.SetGID: cluster.EPERM,
		cluster.SetMtime | cluster.SetMtimeNow: cluster.EINVAL,
	} {
		for _, opened := range []bool{false, true} {
			_, err := e.Setattr(vfs.NewRequest(t.Context(), vfstest.Bob), f, vfs.SetAttr{Mask: cluster.SetSize | mask}, opened)
			if got, _ := e.view().Inode(f.Ino); !errors.Is(err, want) || got != was {
				t.Fatalf("mask %#x: got %v and %+v, want %v and %+v", mask, err, got, want, was)
			}
		}
	}
}

// A chown just before the last command of a truncation either comes too late to
// refuse it, or refuses all of it.
func TestTruncateDuringChown(t *testing.T) {
	for mask, want := range map[vfs.SetMask]error{cluster.SetMtimeNow: nil, cluster.SetMode: cluster.EACCES} {
		e := newEnv(t, relaxed, nil)
		f := e.fragmented(0o4755)
		was, _ := e.view().Inode(f.Ino)
		e.group.faults(func(cmd []byte) fault {
			if env, _, err := fsm.ParseCommand(cmd); err == nil && env.Kind == volume.KindSetAttr {
				if a, _ := e.view().Inode(f.Ino); a.Used != was.Used && a.Mode != 0o755 {
					t.Errorf("mode of the partly truncated file is %o, want 755", a.Mode)
				}
				e.group.do(t, volume.SetAttr{Ino: f.Ino, Attr: vfs.SetAttr{Mask: cluster.SetUID}})
			}
			return none
		})
		set := vfs.SetAttr{Mask: cluster.SetSize | mask, Mode: 0o4777}
		_, err := e.Setattr(vfs.NewRequest(t.Context(), vfstest.Alice), f, set, false)
		if want == nil {
			was.Size, was.Used = 0, 0
		}
		if a, _ := e.view().Inode(f.Ino); !errors.Is(err, want) || a.Size != was.Size || a.Used != was.Used || a.Mode != 0o755 {
			t.Errorf("mask %#x: got %v and %+v, want %v, size %d, used %d, mode 755", mask, err, a, want, was.Size, was.Used)
		}
	}
}

func TestTruncateReleasesReservationsInSteps(t *testing.T) {
	testtier.FullOnly(t)
	e := newEnv(t, strict, nil)
	f := e.create("f")
	var punches atomic.Int32
	e.group.faults(func(cmd []byte) fault {
		if env, _, _ := fsm.ParseCommand(cmd); env.Kind == volume.KindPunch {
			punches.Add(1)
		}
		return none
	})
	for i := range uint64(volume.MaxPunch + 100) {
		e.wantErrno(e.Reserve(req(), f, 2*i, 1), cluster.OK)
	}
	punches.Store(0)
	_, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetSize}, false)
	if left := e.view().Reserved(cluster.AnyDisk); err != nil || left != 0 || punches.Load() != 2 {
		t.Errorf("got %v and %d bytes reserved after %d steps, want none after 2", err, left, punches.Load())
	}
}
