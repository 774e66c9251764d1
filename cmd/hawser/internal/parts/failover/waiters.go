package failover

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/internal/wait"
)

// The kinds of messages about lock waiters. Nodes compare these values: never change them.
const (
	msgWakeWaiters   = "who waited for locks at another one" // an identity's callbacks, after a failover
	msgWaiterUpdates = "lock waiter updates"                 // for lockwait.Table.Receive
)

const (
	// waiterBroadcastTimeout limits how long an unresponsive peer can delay the reply to
	// a contended LOCK.
	waiterBroadcastTimeout = 100 * time.Millisecond
	// waiterHandoffTimeout limits the retries of passOnWaiters.
	waiterHandoffTimeout = 15 * time.Second
)

func nfs4Server(id cluster.IdentityID) lockwait.Server {
	return lockwait.Server{Identity: id, Protocol: lockwait.NFS4}
}

// broadcastWaiters is the lockwait.Broadcast of the node's table.
func (f *FrontEnd) broadcastWaiters(ctx context.Context, updates []byte) {
	ctx, cancel := context.WithTimeout(ctx, waiterBroadcastTimeout)
	defer cancel()
	f.cfg.Member.TellOthers(ctx, member.Message{Kind: msgWaiterUpdates, Body: updates})
}

// waiterMessage handles a message about lock waiters.
func (f *FrontEnd) waiterMessage(m *member.Message) error {
	if m.Kind == msgWaiterUpdates {
		return f.waiters.Receive(m.Body)
	}
	s := f.serving(m.Identity)
	if s == nil || s.id.Epoch != m.Epoch {
		return cluster.EAGAIN.Errorf("identity %d is not served here in epoch %d", m.Identity, m.Epoch)
	}
	return s.program.Waited(m.Body)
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
			for _, m := range waiterHandoff(f.waiters, id) {
				if err = f.cfg.Member.Tell(ctx, id.Node, m); err != nil {
					break
				}
			}
			if err == nil || !wait.Sleep(ctx, retryFloating) {
				return
			}
		}
	})
}

// waiterHandoff returns the messages for an identity's new node. The table comes first,
// so that the waiters find their old places when they are woken.
func waiterHandoff(t *lockwait.Table, id *registry.Identity) (all []member.Message) {
	for _, updates := range t.Snapshot() {
		all = append(all, member.Message{Kind: msgWaiterUpdates, Body: updates})
	}
	for i, callback := range t.Callbacks(nfs4Server(id.ID)) {
		if i == 0 || len(all[len(all)-1].Body)+len(callback) > lockwait.MaxMessage {
			all = append(all, member.Message{Kind: msgWakeWaiters, Identity: id.ID, Epoch: id.Epoch})
		}
		last := &all[len(all)-1]
		last.Body = append(last.Body, callback...)
	}
	return all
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
