package placement

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// Where disks are full, each write may leave copies on those that had room still: of
// blobs that will never be used, and whose room others need. The collector finds them,
// but only when it next goes over all stores. So an attempt that finds no room on one
// store goes on with the others, which tells what has arrived there, and that is deleted.
// One that fails for another reason is cut short, and leaves to the collector what is
// not known.

// linger is how long the copies of an attempt that found no room may go on when its
// blob is elsewhere, or nowhere.
const linger = time.Second

// end ends the attempts that still go on.
func (w *put) end() {
	for _, a := range w.attempts {
		if a.full.Load() {
			time.AfterFunc(linger, a.cancel)
		} else {
			a.cancel()
		}
	}
}

// takeBack deletes the copy of member i, if it is known to be there. The attempt is
// lost, so that no command will ever name its blob.
func (w *put) takeBack(ctx context.Context, a *attempt, i int) {
	if !a.there[i].CompareAndSwap(true, false) {
		return
	}
	id := a.set.Members[i]
	addr, _ := w.p.cfg.Map.Addr(id)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.p.cfg.Timeout)
	defer cancel()
	if err := w.p.cfg.Client.Delete(ctx, addr, id, w.group, []cluster.BlobKey{w.key(a, i)}); err != nil {
		w.p.cfg.Logger.Debug("failed to delete an unused replica; garbage collection will remove it", "store", id, "blob", a.id, "err", err)
	}
}
