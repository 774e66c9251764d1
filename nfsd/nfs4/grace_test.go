package nfs4

import (
	"bytes"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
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

// wireOf returns the Wire of a lock-owner.
func wireOf(owner string) []byte { return append(make([]byte, 8), owner...) }

// TestLockHolder checks that only a well-formed lock state, or a note that is not contested, names a holder.
func TestLockHolder(t *testing.T) {
	const client = 4711
	note := func(wire []byte) vfs.State { return vfs.Lock{Client: client, Wire: wire, End: 1}.Note() }
	contested := note(wireOf("p"))
	contested.Owner[3] = 1 // the flag follows the range and the mode
	for name, x := range map[string]struct {
		state vfs.State
		owner string
		ok    bool
	}{
		"a lock state":                  {vfs.State{Kind: vfs.StateLock, Client: client, Owner: lockOwnerOf(1, "p")}, "p", true},
		"a lock state of an empty name": {vfs.State{Kind: vfs.StateLock, Client: client, Owner: lockOwnerOf(1, "")}, "", true},
		"a lock state without an owner": {vfs.State{Kind: vfs.StateLock, Client: client}, "", false},
		"an open":                       {vfs.State{Kind: vfs.StateOpen, Client: client, Owner: lockOwnerOf(1, "p")}, "", false},
		"a note":                        {note(wireOf("p")), "p", true},
		"a note of an empty name":       {note(wireOf("")), "", true},
		"a note without an owner":       {note(nil), "", false},
		"a contested note":              {contested, "", false},
	} {
		id, owner, ok := lockHolder(&x.state)
		if ok != x.ok || ok && (id != client || !bytes.Equal(owner, []byte(x.owner))) {
			t.Errorf("%s: got the client %d, the owner %q and %t", name, id, owner, ok)
		}
	}
}

// A recordedFS has the same states for every file.
type recordedFS struct {
	vfs.FS
	states []vfs.State
}

func (fs recordedFS) States(*vfs.Request, vfs.File) ([]vfs.State, error) { return fs.states, nil }

// TestLockedBefore spoils one part at a time of the records that let a reclaim do without permission. Only the
// client's own lock, with the same owner's open of enough access, may count, and nothing may for a Kerberos user.
func TestLockedBefore(t *testing.T) {
	r := newRig(t, nil)
	client, former := r.p.state.Client(r.newSession("a").clientID), cluster.MakeClientID(1, 0, 4711)
	for name, spoil := range map[string]func(open, lock *vfs.State, cred *oncrpc.Cred){
		"nothing":                  func(_, _ *vfs.State, _ *oncrpc.Cred) {},
		"Kerberos":                 func(_, _ *vfs.State, cred *oncrpc.Cred) { cred.GSS = new(oncrpc.GSSCred) },
		"another client's lock":    func(_, lock *vfs.State, _ *oncrpc.Cred) { lock.Digest = r.p.digest("b", "p") },
		"another client's open":    func(open, _ *vfs.State, _ *oncrpc.Cred) { open.Client++ },
		"another owner's open":     func(open, _ *vfs.State, _ *oncrpc.Cred) { open.Owner = []byte("other") },
		"an open with less access": func(open, _ *vfs.State, _ *oncrpc.Cred) { open.Access = proto.ShareAccessRead },
		"no open":                  func(open, _ *vfs.State, _ *oncrpc.Cred) { open.Kind = vfs.StateDelegation },
	} {
		open := vfs.State{Kind: vfs.StateOpen, Client: former, Access: proto.ShareAccessBoth, Owner: []byte("o")}
		lock := vfs.State{Kind: vfs.StateLock, Client: former, Owner: lockOwnerOf(1, "p"), Digest: r.p.digest(client.LockName(), "p")}
		call := new(oncrpc.Call)
		spoil(&open, &lock, &call.Cred)
		c := &compound{p: r.p, fs: recordedFS{states: []vfs.State{open, lock}}, call: call, client: client}
		if got := c.lockedBefore(&openArgs{access: proto.ShareAccessBoth, owner: []byte("o")}, vfs.File{}); got != (name == "nothing") {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
