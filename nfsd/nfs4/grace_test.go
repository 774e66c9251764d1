package nfs4

import (
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// A recoveredWorld is a world whose next front-ends follow a recovery.
type recoveredWorld struct {
	*world
	recovery uint64
	ended    uint64
	grace    atomic.Bool
}

func newRecoveredWorld(t *testing.T) *recoveredWorld {
	w := &recoveredWorld{}
	w.world = newWorldWith(t, func(c *Config) { c.Recovery, c.EndedRecovery, c.Grace = w.recovery, w.ended, w.grace.Load }, nil)
	return w
}

func (w *recoveredWorld) beginGrace(clients ...*sess) {
	w.recovery++
	w.grace.Store(true)
	w.takeover(clients...)
}

func (w *recoveredWorld) want(what string, got, want proto.Status) {
	w.t.Helper()
	if got != want {
		w.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

var reclaimOpen = openHow{owner: "o", access: proto.ShareAccessBoth, claim: proto.ClaimPrevious}

// TestGrace checks that only a client from before a recovery, which has not rebooted, can reclaim state
// without a record. That must survive a failover, and nobody gets a new lock meanwhile.
func TestGrace(t *testing.T) {
	w := newRecoveredWorld(t)
	old := w.r.newSession("holder")
	w.r.newSession("rebooted")
	root := old.root()
	file := old.mustOpen(root, openHow{create: true, name: "f", owner: "o", access: proto.ShareAccessBoth, deny: proto.ShareDenyWrite})
	w.beginGrace(old)
	old.compound(old.sequence(0, 9)).is(proto.ErrBadsession)
	old.compound(createSession(old.clientID, 2, linuxFore)).is(proto.ErrStaleClientid)

	holder, rebooted, fresh := w.r.mount(w.r.dial(), "holder", 1), w.r.mount(w.r.dial(), "rebooted", 2), w.r.mount(w.r.dial(), "fresh", 1)
	w.takeover(holder, rebooted, fresh)
	for _, s := range []*sess{rebooted, fresh} {
		_, st := s.tryOpen(file.fh, reclaimOpen)
		w.want("the reclaim of another client", st, proto.ErrNoGrace)
	}
	_, st := fresh.tryOpen(root, openHow{name: "f", owner: "x", access: proto.ShareAccessRead, deny: proto.ShareDenyWrite})
	w.want("a new deny mode", st, proto.ErrGrace)
	reader := fresh.mustOpen(root, openHow{name: "f", owner: "o", access: proto.ShareAccessRead})
	rival := lockArgs{kind: proto.ReadLt, len: 10, owner: "p", sid: reader.sid}
	_, st = fresh.lock(file.fh, rival)
	w.want("a new lock", st, proto.ErrGrace)

	reclaimed := holder.mustOpen(file.fh, reclaimOpen)
	lock := lockArgs{kind: proto.WriteLt, len: 10, owner: "p", sid: reclaimed.sid, reclaim: true}
	_, st = holder.lock(file.fh, lock)
	w.want("the reclaim of a lock", st, proto.OK)
	holder.do(reclaimComplete()).is(proto.OK)
	lock.off, lock.owner = 20, "q"
	_, st = holder.lock(file.fh, lock)
	w.want("a reclaim after RECLAIM_COMPLETE", st, proto.ErrNoGrace)

	w.grace.Store(false)
	_, st = fresh.lock(file.fh, rival)
	w.want("a lock of the reclaimed range", st, proto.ErrDenied)
}

// TestGraceChecksPermissions checks that a reclaim opens nothing for a user who could not open it.
func TestGraceChecksPermissions(t *testing.T) {
	w := newRecoveredWorld(t)
	old := w.r.newSession("a")
	file := old.mustOpen(old.root(), openHow{create: true, name: "f", owner: "o"})
	w.beginGrace()
	s := w.r.mount(w.r.dial(), "a", 1)
	s.cred = user(4711)
	_, st := s.tryOpen(file.fh, reclaimOpen)
	w.want("the reclaim of another user", st, proto.ErrAccess)
}

// TestMissedGrace checks that a client cannot reclaim in a grace period if it had not finished when an
// earlier one ended. No front-end has run in between, so its record is still there.
func TestMissedGrace(t *testing.T) {
	w := newRecoveredWorld(t)
	old := w.r.newSession("absent")
	w.r.newSession("slow")
	w.r.newSession("finished")
	file := old.mustOpen(old.root(), openHow{create: true, name: "f", owner: "o"})
	w.beginGrace()
	w.r.mount(w.r.dial(), "slow", 1)
	w.r.mount(w.r.dial(), "finished", 1).do(reclaimComplete()).is(proto.OK)
	w.ended = w.recovery
	w.beginGrace()
	for name, want := range map[string]proto.Status{"absent": proto.ErrNoGrace, "slow": proto.ErrNoGrace, "finished": proto.OK} {
		_, st := w.r.mount(w.r.dial(), name, 1).tryOpen(file.fh, reclaimOpen)
		w.want("the reclaim of the "+name+" client", st, want)
	}
}

// TestObsoleteClientExpires checks that a client that has not returned is dropped when the grace period ends.
func TestObsoleteClientExpires(t *testing.T) {
	w := newRecoveredWorld(t)
	old := w.r.newSession("a")
	w.beginGrace()
	for _, open := range []bool{true, false} {
		w.grace.Store(open)
		w.r.p.Tick(t.Context(), w.r.p.cfg.Now())
		if known := w.r.p.state.Client(old.clientID) != nil; known != open {
			t.Errorf("the client is known: %v; the grace period is open: %v", known, open)
		}
	}
}

// TestGraceKeepsRemovedFile checks that a file without a name lasts until its client reclaims it, also if
// the old open has a deny mode, which must not obstruct the reclaim.
func TestGraceKeepsRemovedFile(t *testing.T) {
	w := newRecoveredWorld(t)
	old := w.r.newSession("a")
	file := old.mustOpen(old.root(), openHow{create: true, name: "f", owner: "o", access: proto.ShareAccessBoth, deny: proto.ShareDenyWrite})
	w.remove("f")
	w.beginGrace()
	how := reclaimOpen
	how.deny = proto.ShareDenyWrite
	_, st := w.r.mount(w.r.dial(), "a", 1).tryOpen(file.fh, how)
	w.want("the reclaim", st, proto.OK)
}

// TestReclaimAfterGrace checks that a client which has returned in time cannot reclaim once the grace period
// has ended, although it has not sent RECLAIM_COMPLETE. Others may have its locks by then.
func TestReclaimAfterGrace(t *testing.T) {
	w := newRecoveredWorld(t)
	old := w.r.newSession("a")
	file := old.mustOpen(old.root(), openHow{create: true, name: "f", owner: "o"})
	w.beginGrace()
	s := w.r.mount(w.r.dial(), "a", 1)
	w.grace.Store(false)
	_, st := s.tryOpen(file.fh, reclaimOpen)
	w.want("the reclaim", st, proto.ErrNoGrace)
}
