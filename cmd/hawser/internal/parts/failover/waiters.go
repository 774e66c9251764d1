package failover

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/wait"
)

// msgWaiterUpdates is the kind of the messages for lockwait.Table.Receive. Nodes compare the value: never change it.
const msgWaiterUpdates = "lock waiter updates"

const (
	// waiterBroadcastTimeout limits how long an unresponsive peer can delay the reply to
	// a contended LOCK.
	waiterBroadcastTimeout = 100 * time.Millisecond
	// waiterHandoffTimeout limits the retries of passOnWaiters.
	waiterHandoffTimeout = 15 * time.Second
)

// broadcastWaiters is the lockwait.Broadcast of the node's table.
func (f *FrontEnd) broadcastWaiters(ctx context.Context, updates []byte) {
	ctx, cancel := context.WithTimeout(ctx, waiterBroadcastTimeout)
	defer cancel()
	f.cfg.Member.TellOthers(ctx, member.Message{Kind: msgWaiterUpdates, Body: updates})
}

// passOnWaiters sends the lock waiters to the node that serves an identity in a new
// epoch, which may have restarted with an empty table. It does not block.
func (f *FrontEnd) passOnWaiters(id *registry.Identity) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.epochs.advance(id) || f.closing || f.waiters == nil || f.waiters.Len() == 0 {
		return
	}
	f.wg.Go(func() {
		ctx, cancel := context.WithTimeout(f.ctx, waiterHandoffTimeout)
		defer cancel()
		for {
			// Rebuilt for each attempt: the old node's last messages may arrive late.
			var err error
			for _, updates := range f.waiters.Snapshot() {
				err = f.cfg.Member.Tell(ctx, id.Node, member.Message{Kind: msgWaiterUpdates, Body: updates})
				if err != nil {
					break
				}
			}
			if err == nil || !wait.Sleep(ctx, retryFloating) {
				return
			}
		}
	})
}

// identityEpochs holds the latest epoch seen of each identity.
type identityEpochs map[cluster.IdentityID]uint32

// advance records an identity's epoch and reports whether it is new.
func (e *identityEpochs) advance(id *registry.Identity) bool {
	switch {
	case id.Retired:
		delete(*e, id.ID)
		return false
	case id.Epoch <= (*e)[id.ID]:
		return false
	case *e == nil:
		*e = identityEpochs{}
	}
	(*e)[id.ID] = id.Epoch
	return true
}
