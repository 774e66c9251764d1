package nfs4

import (
	"context"
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// expectMove sends a request, and compares its status and whether it has SEQ4_STATUS_LEASE_MOVED.
func expectMove(t *testing.T, s *sess, want proto.Status, flagged bool, ops ...op) {
	t.Helper()
	r := s.wait(s.start(ops...))
	d := r.ok(proto.OpSequence)
	d.Skip(sequenceResult - 4)
	if got := d.Uint32()&proto.Seq4StatusLeaseMoved != 0; got != flagged {
		t.Errorf("the reply has the flag: %v, want %v", got, flagged)
	}
	r.is(want)
}

// TestLinuxIsRedirected sends the requests of a Linux client in a moved volume. Only its probe and its referrals may
// get NFS4ERR_MOVED, however late a request comes. Its strays and its question for the locations must not get the flag.
func TestLinuxIsRedirected(t *testing.T) {
	x := newStrayRig(t)
	s := x.from.newSession("Linux NFSv4.2 host")
	fh, size, lookup := putfh(x.root), getattr(proto.AttrSize), named(proto.OpLookup, "f")
	expectMove(t, s, proto.ErrDelay, true, fh, size)
	expectMove(t, s, proto.ErrDelay, true, fh, lookup, simple(proto.OpGetfh), size)
	expectMove(t, s, proto.ErrMoved, false, putRoot, named(proto.OpLookup, "main"), simple(proto.OpGetfh))
	for range 2 { // for two mounts
		expectMove(t, s, proto.ErrMoved, false, fh, simple(proto.OpGetfh))
		expectMove(t, s, proto.OK, false, fh, getattr(proto.AttrFSLocations))
		expectMove(t, s, proto.ErrDelay, false, fh, size)
	}
	x.from.advance(2 * maxFollow)
	expectMove(t, s, proto.ErrDelay, true, fh, size)
}

// TestIgnoredNotices lets a Linux client repeat its requests without a probe, as its state recovery does.
// They must get NFS4ERR_MOVED in the end, except a LOOKUP.
func TestIgnoredNotices(t *testing.T) {
	x := newStrayRig(t)
	s, fh, size := x.from.newSession("Linux NFSv4.2 host"), putfh(x.root), getattr(proto.AttrSize)
	for range 2 {
		expectMove(t, s, proto.ErrDelay, true, fh, size)
		x.from.advance(15 * time.Second)
	}
	expectMove(t, s, proto.ErrMoved, false, fh, size)
	expectMove(t, s, proto.ErrDelay, true, fh, named(proto.OpLookup, "f"))
}

// TestOnlyRelayableRequestsAreDelayed checks that a longer request which begins like a probe is delayed, and that a request
// whose repetition could not be relayed gets NFS4ERR_MOVED.
func TestOnlyRelayableRequestsAreDelayed(t *testing.T) {
	x := newStrayRig(t)
	s, fh, size := x.from.newSession("Linux NFSv4.2 host"), putfh(x.root), getattr(proto.AttrSize)
	expectMove(t, s, proto.ErrDelay, true, fh, simple(proto.OpGetfh), size)
	minorCompoundAs(t, x.from.p, 2, user(0), s.sequence(1, 1), fh, size).is(proto.ErrMoved)
}

// TestPatienceWithNotices checks when a Linux client has ignored the notices for too long. That time counts for each
// client and move, and begins again after a pause of maxRetryPause.
func TestPatienceWithNotices(t *testing.T) {
	x := newStrayRig(t)
	s, other := x.from.newSession("Linux NFSv4.2 host"), x.from.newSession("Linux NFSv4.2 other")
	after := func(pause time.Duration, s *sess, want proto.Status) {
		t.Helper()
		x.from.advance(pause)
		expectMove(t, s, want, want == proto.ErrDelay, putfh(x.root), getattr(proto.AttrSize))
	}
	exhaustPatience := func() {
		t.Helper()
		after(noticePatience/2, s, proto.ErrDelay)
		after(noticePatience/2, s, proto.ErrDelay)
		after(1, s, proto.ErrMoved)
	}
	after(0, s, proto.ErrDelay)
	exhaustPatience()
	after(0, other, proto.ErrDelay)
	after(maxRetryPause, s, proto.ErrDelay)
	exhaustPatience()
	watcher{x.from.p}.Unmounted(mustFile(t, x.from, x.root).Volume)
	after(0, s, proto.ErrDelay)
}

// TestMisdirectedReclaim sends requests in a moved volume during a grace period. Each request of a reclaiming client must
// get NFS4ERR_MOVED, and only the OPEN of such a Linux client may be reported, with its file and its migrant.
func TestMisdirectedReclaim(t *testing.T) {
	type report struct {
		file    vfs.File
		migrant uint64
	}
	reports := make(chan report, 8)
	w := newRecoveredWorld(t)
	w.r.newSession("another system")
	old := w.r.newSession("Linux NFSv4.2 host")
	fh := old.mustOpen(old.root(), openHow{create: true, name: "f", owner: "o"}).fh
	file, fs, recovered := mustFile(t, w.r, fh), &switchingFS{FS: w.fs}, w.also
	w.fs = fs
	w.also = func(c *Config) {
		recovered(c)
		c.ReclaimMisdirected = func(_ context.Context, f vfs.File, migrant uint64) { reports <- report{f, migrant} }
	}
	w.beginGrace()
	linux, other := w.r.mount(w.r.dial(), "Linux NFSv4.2 host", 1), w.r.mount(w.r.dial(), "another system", 1)
	fresh := w.r.newSession("Linux NFSv4.2 fresh")
	fs.moved.Store(true)

	expectMove(t, linux, proto.ErrMoved, false, putfh(fh), getattr(proto.AttrSize))
	expectMove(t, other, proto.ErrMoved, false, putfh(fh), openOp(other.clientID, reclaimOpen))
	expectMove(t, fresh, proto.ErrDelay, true, putfh(fh), openOp(fresh.clientID, reclaimOpen))
	withoutMigrant := &compound{p: w.r.p, client: new(state.Client), cur: file}
	withoutMigrant.reportMisdirected()
	if len(reports) > 0 {
		t.Fatalf("got the report %+v", <-reports)
	}

	expectMove(t, linux, proto.ErrMoved, false, putfh(fh), openOp(linux.clientID, reclaimOpen))
	if len(reports) != 1 {
		t.Fatalf("got %d reports, want 1", len(reports))
	}
	if got, want := <-reports, (report{file, w.r.p.state.Client(linux.clientID).Migrant()}); got != want {
		t.Errorf("got the report %+v, want %+v", got, want)
	}
}

// TestUnsettledFollower lets a client that does not report its arrival probe a moved volume. It must hold back the return
// of that volume from then on, until it calls again after drainTime. A silent client holds it back for ten minutes at most.
func TestUnsettledFollower(t *testing.T) {
	x := newStrayRig(t)
	s, fh := x.from.newSession("host"), putfh(x.root)
	id := mustFile(t, x.from, x.root).Volume
	expect := func(want uint64) {
		t.Helper()
		if got := x.from.p.UnsettledFollower(id); got != want {
			t.Errorf("the volume waits for client %x, want %x", got, want)
		}
	}
	expectMove(t, s, proto.ErrMoved, false, fh, getattr(proto.AttrSize))
	expect(0)
	s.do(fh, simple(proto.OpGetfh)).is(proto.ErrMoved)
	expect(s.clientID)
	s.do(fh, getattr(proto.AttrFSLocations)).is(proto.OK)
	x.from.advance(time.Minute)
	expect(s.clientID)
	s.do(putRoot).is(proto.OK)
	expect(0)

	s.do(fh, getattr(proto.AttrFSLocations)).is(proto.OK)
	x.from.advance(10 * time.Minute)
	expect(0)
}

// TestFollowerKeepsLease lets two clients ask for a location and fall silent. A conflict must not expire
// such a client, unless it has called again since or ten minutes have passed.
func TestFollowerKeepsLease(t *testing.T) {
	x := newStrayRig(t)
	silent, arrived := x.from.newSession("silent"), x.from.newSession("arrived")
	for _, s := range []*sess{silent, arrived} {
		s.do(putfh(x.root), getattr(proto.AttrFSLocations)).is(proto.OK)
	}
	expires := func(s *sess) bool { return x.from.p.ExpireClient(t.Context(), s.clientID) }
	x.from.advance(drainTime)
	arrived.do(putRoot).is(proto.OK)
	x.from.advance(2 * x.from.p.cfg.Lease)
	if expires(silent) || !expires(arrived) {
		t.Error("the wrong client has expired")
	}
	x.from.advance(10 * time.Minute)
	if !expires(silent) {
		t.Error("a silent follower never expires")
	}
}

// TestUnrelayedFollowerKeepsLease lets a client whose requests could not be relayed, as with Kerberos, ask for a
// location and fall silent. Neither a conflict nor the end of the courtesy time may expire it.
func TestUnrelayedFollowerKeepsLease(t *testing.T) {
	fs := new(switchingFS)
	r := newRig(t, func(c *Config) { fs.FS, c.FS = c.FS, fs })
	s := r.newSession("silent")
	root := s.root()
	fs.moved.Store(true)
	s.do(putfh(root), getattr(proto.AttrFSLocations)).is(proto.OK)
	r.advance(2 * r.p.cfg.Courtesy)
	if gone := r.p.state.Expire(r.p.cfg.Now()); len(gone) > 0 || r.p.ExpireClient(t.Context(), s.clientID) {
		t.Error("the follower has expired")
	}
}

// TestFollowerKeepsLeaseAfterFailover reminds a new front-end of two clients with state in a moved volume. The one that
// stays silent may be following, and must keep its lease for ten minutes. Further reminders must not extend that time.
func TestFollowerKeepsLeaseAfterFailover(t *testing.T) {
	w := newWorld(t)
	silent, arrived, bystander := w.r.newSession("silent"), w.r.newSession("arrived"), w.r.newSession("bystander")
	w.fnc.die()
	w.r = newRig(t, func(c *Config) {
		w.join(c)
		c.FS = &departedFS{FS: c.FS}
	})
	expiresAfter := func(d time.Duration, s *sess) bool {
		w.r.advance(d)
		w.r.p.Remind(departed, []uint64{silent.clientID, arrived.clientID})
		return w.r.p.ExpireClient(t.Context(), s.clientID)
	}
	w.r.advance(drainTime)
	w.r.p.state.Client(arrived.clientID).Renew(w.r.p.cfg.Now())
	if expiresAfter(2*w.r.p.cfg.Lease, silent) || !expiresAfter(0, arrived) || !expiresAfter(0, bystander) {
		t.Error("the wrong client has expired")
	}
	if expiresAfter(9*time.Minute, silent) || !expiresAfter(time.Minute, silent) {
		t.Error("the silent client does not expire ten minutes after the failover")
	}
}
