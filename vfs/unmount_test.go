package vfs_test

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// unmounted is told of volumes that are served no more.
type unmounted struct{ n atomic.Int32 }

func (*unmounted) Unlinked(vfs.File) []vfs.State { return nil }
func (*unmounted) Unlocked(vfs.File)             {}
func (u *unmounted) Unmounted(id vfs.VolumeID)   { u.n.Add(int32(id)) }

// TestUnmount: a deleted volume is STALE and not in the list, whose change attribute grows;
// its data comes back with it; and nobody takes the end of
// its writer for a fence, which would end the whole front-end.
func TestUnmount(t *testing.T) {
	var front frontEnd
	e := newEnv(t, relaxed, func(c *vfs.Config) { c.FrontEnd = &front })
	told := &unmounted{}
	defer e.Watch(told)()
	list := func() uint64 {
		t.Helper()
		a, err := e.Getattr(req(), vfs.Root)
		if err != nil {
			t.Fatal(err)
		}
		return a.Change
	}
	f := e.create("f")
	handle, before := e.AppendHandle(nil, f), list()
	data := bytes.Repeat([]byte("held "), 10_000)
	e.write(f, 0, data)

	e.Unmount(1, 1, nil)
	if _, err := e.Getattr(req(), f); !errors.Is(err, cluster.ESTALE) {
		t.Errorf("GETATTR: %v", err)
	}
	if _, err := e.ParseHandle(handle); !errors.Is(err, cluster.ESTALE) {
		t.Errorf("PUTFH: %v", err)
	}
	if _, _, err := e.Lookup(req(), vfs.Root, "main"); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("LOOKUP in the list: %v", err)
	}
	deleted := list()
	if deleted <= before {
		t.Errorf("the list changed, and its change attribute went from %d to %d", before, deleted)
	}
	e.eventually("the watchers are told, once all is committed", func() bool { return told.n.Load() == 1 })
	if front.fenced.Load() > 0 {
		t.Error("the front-end takes itself for fenced")
	}

	e.Mount(vfs.Mount{
		ID: 1, Name: "old", FSID: vfs.FSID{Major: 1, Minor: 1}, Changes: 2,
		Group: e.group, Lease: lonenode.NoLease(e.group), View: volume.View{Reader: e.group.machine.Reader()}, Machine: e.group.machine,
	})
	if list() <= deleted {
		t.Error("the list changed again, and its change attribute did not")
	}
	if _, _, err := e.Lookup(req(), vfs.Root, "old"); err != nil {
		t.Error(err)
	}
	if got := e.read(f, 0, len(data)); !bytes.Equal(got, data) {
		t.Errorf("%d of %d bytes came back", len(got), len(data))
	}
	e.write(f, 0, []byte("new"))

	// It came back before this node looked: the old mount goes, with its writer.
	e.Mount(vfs.Mount{
		ID: 1, Name: "main", FSID: vfs.FSID{Major: 1, Minor: 1}, Changes: 4,
		Group: e.group, Lease: lonenode.NoLease(e.group), View: volume.View{Reader: e.group.machine.Reader()}, Machine: e.group.machine,
	})
	e.write(f, 0, []byte("newer"))
	if _, _, err := e.Lookup(req(), vfs.Root, "main"); err != nil || front.fenced.Load() > 0 {
		t.Errorf("%v, fenced: %v", err, front.fenced.Load() > 0)
	}
}

// TestShutdownWithoutMajority: a front-end whose write cannot be committed can end, and the write then fails.
func TestShutdownWithoutMajority(t *testing.T) { bubble.Test(t, testShutdownWithoutMajority) }

func testShutdownWithoutMajority(t *testing.T) {
	e := newEnv(t, relaxed, nil)
	f := e.create("f")
	e.group.faults(func([]byte) fault { return before })
	failed := make(chan error)
	go func() { failed <- errOf(e.Write(req(), f, 0, bytes.Repeat([]byte("held "), 10_000))) }()
	time.Sleep(time.Minute)
	e.Abort()
	e.wantErrno(<-failed, cluster.EAGAIN)
	e.stop()
}
