package vfs_test

import (
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

var writeOpen = vfs.State{Other: vfs.StateID{1}, Client: 7, Access: vfs.ShareWrite}

// closeLater opens a new file, and queues its close.
func (e *env) closeLater() vfs.File {
	f := e.create("f")
	if err := e.PutState(req(), f, writeOpen); err != nil {
		e.Fatal(err)
	}
	if !e.CloseLater(f, writeOpen.Other) {
		e.Fatal("the close was not queued")
	}
	return f
}

func (e *env) wantOpenAfterCloses(f vfs.File, want bool) {
	e.Helper()
	if err := e.Flush(e.Context()); err != nil {
		e.Fatal(err)
	}
	if got := e.view().OpenForWriting(f.Ino); got != want {
		e.Errorf("the file has a recorded open: %v, want %v", got, want)
	}
}

// TestHandoffFinishesCloses checks that no close is left for the time after Flush.
func TestHandoffFinishesCloses(t *testing.T) {
	e := newEnv(t, strict, nil)
	e.wantOpenAfterCloses(e.closeLater(), false)
}

// TestFinishClosesOfFile checks that the record of a late close is gone when FinishCloses returns.
func TestFinishClosesOfFile(t *testing.T) {
	e := newEnv(t, strict, nil)
	f := e.closeLater()
	if err := e.FinishCloses(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	if e.view().OpenForWriting(f.Ino) {
		t.Error("the file still has a recorded open")
	}
}

// TestQueuedCloseFollowsRecordingOfOpen closes a removed file while the command that records its open is delayed.
// The record must not appear after its deletion, because it would keep the file for ever.
func TestQueuedCloseFollowsRecordingOfOpen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newEnv(t, strict, nil)
		f := e.create("f")
		defer e.Watch(&opener{opens: map[vfs.File][]vfs.State{f: {writeOpen}}, unlocked: map[vfs.File]int{}})()
		recording := make(chan struct{})
		begin := sync.OnceFunc(func() { close(recording) })
		e.group.faults(func(cmd []byte) fault {
			if env, _, _ := fsm.ParseCommand(cmd); env.Kind == volume.KindPutStates {
				begin()
				time.Sleep(time.Second)
			}
			return none
		})
		if err := e.Open(req(), f); err != nil {
			t.Fatal(err)
		}
		if _, err := e.Remove(req(), e.root(), "f"); err != nil {
			t.Fatal(err)
		}
		<-recording
		if !e.CloseLater(f, writeOpen.Other) {
			t.Fatal("the close was not queued")
		}
		time.Sleep(2 * time.Second)
		e.wantOpenAfterCloses(f, false)
	})
}

// TestNoLateCloseWithSeveralPools checks that closes wait once another pool has a volume.
func TestNoLateCloseWithSeveralPools(t *testing.T) {
	e := newEnv(t, strict, nil)
	f := e.create("f")
	if !e.MayCloseLater(f) {
		t.Error("a close waits although there is only one pool")
	}
	e.Refer(vfs.Absent{ID: f.Volume + 1, Name: "away"})
	if e.MayCloseLater(f) {
		t.Error("a close does not wait although another pool has a volume")
	}
}

// TestCloseQueueWithSeveralPools closes files while another pool has a volume. Only a large one may wait for a batch.
func TestCloseQueueWithSeveralPools(t *testing.T) {
	for size, want := range map[uint64]bool{1 << 20: false, 1<<20 + 1: true} {
		e := newEnv(t, strict, nil)
		f := e.create("f")
		e.Refer(vfs.Absent{ID: f.Volume + 1, Name: "away"})
		if _, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetSize, Size: size}, true); err != nil {
			t.Fatal(err)
		}
		if queued := e.CloseLater(f, writeOpen.Other); queued != want {
			t.Errorf("with %d bytes, got %v", size, queued)
		}
	}
}

// TestNoLateCloseOfLargeFile checks that a close waits once its file has more than 1 MiB.
func TestNoLateCloseOfLargeFile(t *testing.T) {
	e := newEnv(t, strict, nil)
	f := e.create("f")
	for size, want := range map[uint64]bool{1 << 20: true, 1<<20 + 1: false} {
		if _, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetSize, Size: size}, true); err != nil {
			t.Fatal(err)
		}
		if got := e.MayCloseLater(f); got != want {
			t.Errorf("with %d bytes, got %v", size, got)
		}
	}
}

// TestLateCloseSparesLaterOpen records an open under the stateid of a queued close, in both ways.
func TestLateCloseSparesLaterOpen(t *testing.T) {
	for _, byName := range []bool{false, true} {
		e := newEnv(t, strict, nil)
		f := e.closeLater()
		var err error
		if byName {
			_, err = e.Create(req(), e.root(), "f", vfs.CreateArgs{Type: cluster.TypeRegular, Open: &writeOpen})
		} else {
			err = e.PutState(req(), f, writeOpen)
		}
		if err != nil {
			t.Fatal(err)
		}
		e.wantOpenAfterCloses(f, true)
	}
}

// TestLateCloseEndsWithItsWriter fences a front-end with a queued close. The next one may have continued
// the open, so the record must stay, even when the first has a new writer.
func TestLateCloseEndsWithItsWriter(t *testing.T) {
	e := newEnv(t, strict, nil)
	fence := true
	e.group.faults(func(cmd []byte) fault {
		if env, _, _ := fsm.ParseCommand(cmd); env.Kind == volume.KindDropStates && fence {
			fence = false
			e.group.do(t, &fsm.FenceWriter{Writer: env.Writer})
		}
		return none
	})
	f := e.closeLater()
	e.wantOpenAfterCloses(f, true)
	e.create("g")
	e.wantOpenAfterCloses(f, true)
}
