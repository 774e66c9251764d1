package nfs4

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// openLocked opens a new file of which holder has locked the first 10 bytes.
func (s *sess) openLocked(holder *sess) opened {
	s.t.Helper()
	root := holder.root()
	held := holder.mustOpen(root, openHow{create: true, name: "f"})
	if _, st := holder.lock(held.fh, lockArgs{kind: proto.WriteLt, len: 10, owner: "h", sid: held.sid}); st != proto.OK {
		s.t.Fatal(st)
	}
	return s.mustOpen(root, openHow{name: "f"})
}

// Who asks for a lock just after a take-over is listed, although the client's back
// channel is not there yet: the request is the first that it sends.
func TestWaiterJustAfterTakeover(t *testing.T) {
	w := newWorld(t)
	holder, waiter := w.r.newSession("holder"), w.r.newSession("waiter")
	wanted := waiter.openLocked(holder)
	w.takeover(holder, waiter)
	if _, st := waiter.lock(wanted.fh, lockArgs{kind: proto.WritewLt, len: 10, owner: "w", sid: wanted.sid}); st != proto.ErrDenied {
		t.Fatal(st)
	}
	if n := w.r.p.cfg.Waiters.Len(); n != 1 {
		t.Fatalf("%d are listed", n)
	}
}

// TestHandOverSummonsWaiters checks that a handoff makes a waiter's client send a request, without a notice of its lock.
func TestHandOverSummonsWaiters(t *testing.T) {
	r := newRig(t, nil)
	r.run()
	ctx, cancel := context.WithTimeout(t.Context(), testtier.Guard)
	defer cancel()
	holder, waiter := r.mounted(client.Options{}), r.mounted(client.Options{Callbacks: true})
	held, wanted := file(t, holder, "main", "f"), file(t, waiter, "main", "f")
	if err := held.Lock(ctx, "h", whole); err != nil {
		t.Fatal(err)
	}
	got := make(chan error, 1)
	go func() { got <- wanted.LockWait(ctx, "w", whole) }()
	until(t, "the waiter is listed", func() bool { return r.p.cfg.Waiters.Len() == 1 })
	if err := r.p.Quiesce(ctx); err != nil {
		t.Fatal(err)
	}
	until(t, "the client is summoned", func() bool { return waiter.Executed(proto.CBRecallSlot) == 1 })
	if n := waiter.Executed(proto.CBNotifyLock); n != 0 {
		t.Errorf("got %d notices of a lock that is held", n)
	}
	r.p.Resume()
	if err := held.Unlock(ctx, "h", whole); err != nil {
		t.Fatal(err)
	}
	if err := <-got; err != nil {
		t.Fatal(err)
	}
}

// TestWaiterIsToldAfterFailover checks that the next front-end tells a waiter nothing while its lock is held. It must
// tell the waiter of a release, also of one that came before the client had a back channel there.
func TestWaiterIsToldAfterFailover(t *testing.T) {
	for name, bindsFirst := range map[string]bool{"bound first": true, "released first": false} {
		bubble.Run(t, name, func(t *testing.T) {
			w := newWorldWith(t, func(c *Config) { c.Lease = time.Minute }, nil)
			cb := &cbClient{slots: map[uint32]uint32{}}
			w.r.callbacks = []oncrpc.Program{cb.program()}
			holder, waiter := w.r.newSession("holder"), w.r.newSession("waiter")
			root := holder.root()
			held := holder.mustOpen(root, openHow{create: true, name: "f"})
			lock, st := holder.lock(held.fh, lockArgs{kind: proto.WriteLt, len: 10, owner: "h", sid: held.sid})
			if st != proto.OK {
				t.Fatal(st)
			}
			wanted := waiter.mustOpen(root, openHow{name: "f"})
			if _, st := waiter.lock(wanted.fh, lockArgs{kind: proto.WritewLt, len: 10, owner: "w", sid: wanted.sid}); st != proto.ErrDenied {
				t.Fatal(st)
			}
			table := w.r.p.cfg.Waiters.Snapshot()
			w.takeover(holder, waiter)
			w.r.run()
			if err := w.r.p.cfg.Waiters.Receive(table[0]); err != nil {
				t.Fatal(err)
			}
			steps := []func(){
				func() { holder.do(putfh(held.fh), unlockOp(lock, 0, 10)).is(proto.OK) },
				func() { waiter.compound(bindOp(waiter.id, proto.CDFCForeOrBoth)).is(proto.OK) },
			}
			if bindsFirst {
				slices.Reverse(steps)
			}
			for want, step := range steps {
				step()
				time.Sleep(3 * time.Second)
				if got := cb.executed(); got != want {
					t.Fatalf("got %d notices after step %d, want %d", got, want+1, want)
				}
			}
		})
	}
}

// A front-end that has lost its identity still sees the identity's waiters in the table.
// If it gave them turns, it would fail to notify them and suspend them on every node.
func TestAbandonedProgramGivesNoTurns(t *testing.T) {
	r := newRig(t, nil)
	r.p.Abandon()
	if _, err := (lockBackend{r.p}).Free(t.Context(), nil); status(err) != proto.ErrDelay {
		t.Errorf("got %v, want an error to retry", err)
	}
}
