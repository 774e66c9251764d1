package vfs_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

func TestReadersWaitForMirrorSwitch(t *testing.T) {
	e := newEnv(t, relaxed, nil)
	f := vfs.File{Volume: e.root().Volume, Ino: 2, Gen: 1}
	writer, err := e.Job(t.Context(), f.Volume)
	if err != nil {
		t.Fatal(err)
	}
	commit := func(b fsm.Body) []byte {
		body, err := writer.Propose(t.Context(), b, nil)
		if err != nil {
			t.Fatalf("%T: %v", b, err)
		}
		return body
	}
	job, _ := volume.DecodeJob(commit(volume.BeginMirror{Job: volume.PutJob{Job: volume.Job{JobKey: volume.JobKey{Type: "restore"}}}}))
	step := volume.StepMirror{Fence: job.Fence(), To: volume.MirrorPoint{Number: 1}}
	write := func(off uint64, c byte) volume.Update {
		return volume.Update{Ino: f.Ino, Kind: volume.UpdateData, Extents: []volume.NewExtent{{Off: off, Len: 1, Bytes: []byte{c}}}}
	}
	commit(volume.StageUpdates{Fence: job.Fence(), Updates: []volume.Update{
		// The cookie is that of a name whose hash collided at the source.
		{Ino: cluster.RootIno, Kind: volume.UpdateEntry, Pos: siphash.Hash(0, 1, []byte("f"))>>1 | 7, Value: "f", Child: f.Ino},
		{Ino: f.Ino, Kind: volume.UpdateInode, Attr: cluster.Attr{Gen: 1, Type: cluster.TypeRegular, Mode: 0o666, Nlink: 1, Size: 2, Class: relaxed}},
		write(0, 'a'), write(1, 'a'),
	}})
	commit(step)
	commit(volume.StageUpdates{Fence: job.Fence(), Updates: append(slices.Repeat([]volume.Update{write(0, 'b')}, 512), write(1, 'b'))})
	if found, _, err := e.Lookup(req(), e.root(), "f"); err != nil || string(e.read(found, 0, 2)) != "aa" {
		t.Errorf("before the switch: %v, or the file has changed", err)
	}
	commit(step)
	_, readErr := e.Read(req(), f, 0, 2)
	if _, err := e.Getattr(req(), f); !errors.Is(err, cluster.EAGAIN) || !errors.Is(readErr, cluster.EAGAIN) {
		t.Errorf("during the switch: getattr %v, read %v, want EAGAIN", err, readErr)
	}
	commit(step)
	if got := string(e.read(f, 0, 2)); got != "bb" {
		t.Errorf("after the switch: got %q, want bb", got)
	}
	if _, err := e.Write(req(), f, 0, []byte("c")); !errors.Is(err, cluster.EROFS) {
		t.Errorf("a write: got %v, want EROFS", err)
	}
	mirrored := e.nextAttr(f, vfs.Attr{Ctime: -1}, true)
	commit(volume.StepMirror{Action: volume.MirrorPromote, Fence: job.Fence()})
	e.nextAttr(f, mirrored, false)
}
