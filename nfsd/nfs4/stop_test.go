package nfs4

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// TestStopEndsWaitsInQueues has a request wait in a full queue after a stop has begun. It must be told to
// retry after fence.Patience.
func TestStopEndsWaitsInQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, one := &Program{fs: memfs.New(memfs.Options{})}, ioqueue.Cost{Reads: 1}
		queue, began := ioqueue.New(one, nil), time.Now()
		queue.TryEnter(one)
		p.PrepareStop()
		err := queue.Enter(p.gate.Waits.Bind(t.Context()), ioqueue.Client(0), one)
		if waited := time.Since(began); !errors.Is(err, ioqueue.ErrBusy) || waited != fence.Patience {
			t.Errorf("got %v after %v", err, waited)
		}
	})
}
