package nfs4

import (
	"context"
	"slices"
	"testing"
	"time"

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

// Who waits for a lock asks again when the identity is handed over: nobody is listed
// at the next front-end but who has asked there.
func TestHandOverTellsWaiters(t *testing.T) {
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
	until(t, "the waiter is told", func() bool { return waiter.Executed(proto.CBNotifyLock) == 1 })
	r.p.Resume()
	if err := held.Unlock(ctx, "h", whole); err != nil {
		t.Fatal(err)
	}
	if err := <-got; err != nil {
		t.Fatal(err)
	}
}

// The table has a waiter before it is answered; and when another node serves its client, that is
// told to ask again, as soon as it can be called back.
func TestWaitersAreWokenAfterFailover(t *testing.T) {
	w := newWorldWith(t, func(c *Config) { c.Lease = time.Minute }, nil)
	callbacks := func() []string { return w.r.p.cfg.Waiters.Callbacks(w.r.p.lockServer()) }
	cb := &cbClient{slots: map[uint32]uint32{}}
	w.r.callbacks = []oncrpc.Program{cb.program()}
	holder, waiter := w.r.newSession("holder"), w.r.newSession("waiter")
	wanted := waiter.openLocked(holder)
	for _, k := range []struct {
		name  string
		after time.Duration
		kind  uint32
		owner string
		want  int // waiters in the table
	}{
		{"who does not wait", 0, proto.WriteLt, "w", 0},
		{"who waits", 0, proto.WritewLt, "w", 1},
		{"and asks again at once", time.Second, proto.WritewLt, "w", 1},
		{"another one", time.Second, proto.ReadwLt, "v", 2},
		{"and again when a client does by itself", 28 * time.Second, proto.WritewLt, "w", 2},
	} {
		w.r.advance(k.after)
		w.r.p.Tick(t.Context(), w.r.p.cfg.Now())
		if _, st := waiter.lock(wanted.fh, lockArgs{kind: k.kind, len: 10, owner: k.owner, sid: wanted.sid}); st != proto.ErrDenied {
			t.Fatalf("%s: %v", k.name, st)
		}
		if n := len(callbacks()); n != k.want {
			t.Fatalf("%s: %d waiters, want %d", k.name, n, k.want)
		}
	}
	// As the other node has it: also of clients that are gone, and cut off.
	list := []byte{7: 9, 15: 0}
	for _, callback := range callbacks() {
		list = append(list, callback...)
	}

	w.takeover(holder, waiter)
	w.r.run()
	if err := w.r.p.Waited(list); err != nil {
		t.Fatal(err)
	}
	if err := w.r.p.Waited(list[:len(list)-1]); err == nil {
		t.Fatal("a list that is cut off is whole")
	}
	waiter.do(putfh(wanted.fh)).is(proto.OK) // it is here, and can't be called
	if n := cb.executed(); n != 0 {
		t.Fatalf("%d callbacks before there is a back channel", n)
	}
	waiter.compound(bindOp(waiter.id, proto.CDFCForeOrBoth)).is(proto.OK)
	until(t, "both are told", func() bool { return cb.executed() == 2 })
	cb.mu.Lock()
	defer cb.mu.Unlock()
	if !slices.Equal(cb.ops, []proto.CBOp{proto.CBNotifyLock, proto.CBNotifyLock}) {
		t.Fatal(cb.ops)
	}
	until(t, "no wake-up is pending", func() bool { return w.r.p.cfg.Waiters.Len() == 0 })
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
