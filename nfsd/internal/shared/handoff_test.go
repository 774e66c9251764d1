package shared

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// TestHandoffEndsWaitsInQueues has two reads wait in a full queue when a handoff begins. The handoff
// must wait for them no longer than fence.Patience, and both must be told to retry. If the handoff then
// fails, requests must wait for their turns again.
func TestHandoffEndsWaitsInQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := &Identity{FS: memfs.New(memfs.Options{}), Gate: new(fence.Gate), Valid: func() bool { return true }}
		id.Gate.Init()
		one := ioqueue.Cost{Reads: 1}
		queue, results := ioqueue.New(one, nil), make(chan error, 2)
		queue.TryEnter(one)
		request := func() {
			call := new(oncrpc.Call)
			go id.Serve(call, func() (oncrpc.AcceptStat, exports.Pause) {
				results <- queue.Enter(call.Context(), ioqueue.Client(0), one)
				return oncrpc.Success, exports.Pause{}
			})
			synctest.Wait()
		}
		request()
		request()
		began := time.Now()
		id.Gate.Pause()
		if err := id.Gate.Drain(t.Context()); err != nil || time.Since(began) != fence.Patience {
			t.Errorf("the handoff has waited for %v: %v", time.Since(began), err)
		}
		for range 2 {
			if err := <-results; !errors.Is(err, cluster.EAGAIN) {
				t.Errorf("a request got %v", err)
			}
		}

		id.Gate.Resume()
		request()
		queue.Leave(one)
		if err := <-results; err != nil {
			t.Errorf("after the handoff has failed, a request got %v", err)
		}
	})
}

// A blockedAdmitter admits requests once open is closed.
type blockedAdmitter struct {
	vfs.FS
	open chan struct{}
}

func (a blockedAdmitter) Admit(context.Context, uint32) { <-a.open }

// TestAdmissionPrecedesGate lets the file system delay a request. The request must not run meanwhile, and
// a handoff must not wait for it.
func TestAdmissionPrecedesGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		admitter, ran := make(chan struct{}), make(chan struct{}, 1)
		id := &Identity{FS: blockedAdmitter{open: admitter}, Gate: new(fence.Gate), Valid: func() bool { return true }}
		id.Gate.Init()
		go id.Serve(new(oncrpc.Call), func() (oncrpc.AcceptStat, exports.Pause) {
			ran <- struct{}{}
			return oncrpc.Success, exports.Pause{}
		})
		synctest.Wait()
		id.Gate.Pause()
		if err := id.Gate.Drain(t.Context()); err != nil || len(ran) > 0 {
			t.Fatalf("the handoff got %v, and %d requests have run", err, len(ran))
		}
		id.Gate.Resume()
		close(admitter)
		<-ran
	})
}
