package placement

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// When disks are nearly full, each failed attempt can leave unused copies on the stores that
// still had space, and the garbage collector finds them only in its next search. So an attempt
// that gets ENOSPC from one member lets the other puts finish, and then deletes the copies that
// were stored. An attempt that fails for another reason is cancelled, and leaves copies with an
// unknown outcome to the collector.

// linger is how long the remaining puts of an attempt that ran out of space may continue after
// Place has its result.
const linger = time.Second

// end cancels the attempts that are still running.
func (w *put) end() {
	for _, a := range w.attempts {
		if a.full.Load() {
			time.AfterFunc(linger, a.cancel)
		} else {
			a.cancel()
		}
	}
}

// deleteCopy deletes the copy of member i if it is known to be stored. The attempt has failed, so
// no command will ever name its blob.
func (w *put) deleteCopy(ctx context.Context, a *attempt, i int) {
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
