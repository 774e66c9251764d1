package nfs4

import (
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A replaced file cannot be opened by its handle, whichever client keeps it alive.
func TestOpenReplacedFileByHandle(t *testing.T) {
	r := newRig(t, nil)
	writer, reader, idle := r.newSession("writer"), r.newSession("reader"), r.newSession("idle")
	root := writer.root()
	writer.mustOpen(root, openHow{create: true, name: "f"})
	old := reader.mustOpen(root, openHow{name: "f", access: proto.ShareAccessRead})
	writer.mustOpen(root, openHow{create: true, name: "new"})
	writer.do(putfh(root), simple(proto.OpSavefh), named(proto.OpRename, "new", "f")).is(proto.OK)
	for name, s := range map[string]*sess{"reader": reader, "idle": idle} {
		for _, access := range []uint32{proto.ShareAccessRead, proto.ShareAccessWrite} {
			if _, st := s.tryOpen(old.fh, openHow{claim: proto.ClaimFH, access: access}); st != proto.ErrStale {
				t.Errorf("%s client, access %d: got %v, want STALE", name, access, st)
			}
		}
	}
	if _, st := reader.tryOpen(old.fh, openHow{claim: proto.ClaimFH, access: proto.ShareAccessWrite}); st != proto.ErrStale {
		t.Errorf("the same request again, as from a second program: got %v, want STALE", st)
	}
	reader.do(putfh(old.fh), readOp(old.sid, 0, 1)).is(proto.OK)
}

// Only the client that removed an open file may reopen it, as through /proc/self/fd.
func TestReopenRemovedFile(t *testing.T) {
	r := newRig(t, nil)
	remover, other := r.newSession("remover"), r.newSession("other")
	root := remover.root()
	o := remover.mustOpen(root, openHow{create: true, name: "f"})
	other.mustOpen(root, openHow{name: "f"})
	remover.do(putfh(root), named(proto.OpRemove, "f")).is(proto.OK)
	for _, owner := range []string{"second", "third"} {
		next := remover.mustOpen(o.fh, openHow{claim: proto.ClaimFH, owner: owner})
		remover.do(putfh(o.fh), closeOp(o.sid)).is(proto.OK)
		o = next
	}
	remover.do(putfh(o.fh), closeOp(o.sid)).is(proto.OK)
	for name, s := range map[string]*sess{"remover after its last close": remover, "other client": other} {
		if _, st := s.tryOpen(o.fh, openHow{claim: proto.ClaimFH}); st != proto.ErrStale {
			t.Errorf("%s: got %v, want STALE", name, st)
		}
	}
}

// TestReopenRemovedFileAfterFailover checks that an open for writing from before a failover lets its
// client reopen a removed file only if the client has used that open since.
// The crash may have lost its CLOSE.
func TestReopenRemovedFileAfterFailover(t *testing.T) {
	for closed, want := range map[bool]proto.Status{true: proto.ErrStale, false: proto.OK} {
		w := newWorld(t)
		w.fnc.FS = lostCloses{w.fnc.FS}
		s := w.r.newSession("a")
		root := s.root()
		first := s.mustOpen(root, openHow{create: true, name: "f", owner: "first", access: toWrite})
		if closed {
			s.do(putfh(first.fh), closeOp(first.sid)).is(proto.OK)
		}
		w.takeover(s)
		second := s.mustOpen(root, openHow{name: "f", owner: "second"}) // restores the first open
		s.do(putfh(first.fh), closeOp(second.sid)).is(proto.OK)
		w.r.wantRecordedOpen(first.fh, true)
		if !closed {
			s.do(putfh(first.fh), writeOp(first.sid, 0, proto.FileSync, []byte("x"))).is(proto.OK)
		}
		s.do(putfh(root), named(proto.OpRemove, "f")).is(proto.OK)
		_, got := s.tryOpen(first.fh, openHow{claim: proto.ClaimFH, owner: "third"})
		if got != want {
			t.Errorf("with the first open closed %v: got %v, want %v", closed, got, want)
		}
	}
}

// TestReopenRemovedLockedFileAfterFailover checks that an open with a lock lets its client reopen a file
// that it removes after a failover, even without any use in between.
// A crash cannot lose the CLOSE of such an open.
func TestReopenRemovedLockedFileAfterFailover(t *testing.T) {
	w := newWorld(t)
	s := w.r.newSession("a")
	root := s.root()
	first := s.mustOpen(root, openHow{create: true, name: "f", owner: "first", access: toWrite})
	s.is(first.fh, lockOp(s, first.sid, proto.WriteLt), proto.OK)
	w.takeover(s)
	second := s.mustOpen(root, openHow{name: "f", owner: "second"}) // restores the first open
	s.do(putfh(first.fh), closeOp(second.sid)).is(proto.OK)
	s.do(putfh(root), named(proto.OpRemove, "f")).is(proto.OK)
	s.mustOpen(first.fh, openHow{claim: proto.ClaimFH, owner: "third"})
}

// TestReopenRemovedFileAfterHandoff checks that a read-only open which a handoff has carried over lets its
// client reopen a file that it then removes, although the client has not used the open since.
func TestReopenRemovedFileAfterHandoff(t *testing.T) {
	w := newWorld(t)
	s := w.r.newSession("a")
	root := s.root()
	o := s.mustOpen(root, openHow{create: true, name: "f", access: proto.ShareAccessRead})
	w.handover(nil, s)
	s.do(putfh(root), named(proto.OpRemove, "f")).is(proto.OK)
	s.mustOpen(o.fh, openHow{claim: proto.ClaimFH, owner: "second", access: proto.ShareAccessRead})
}

// An OPEN that was recorded before a failover still succeeds when it is retransmitted:
// otherwise its record would keep the file alive, and the client would never close it.
func TestOpenByHandleReplayedAfterRemove(t *testing.T) {
	w := newWorld(t)
	s, remover := w.r.newSession("a"), w.r.newSession("b")
	root := s.root()
	o := remover.mustOpen(root, openHow{create: true, name: "f"})
	open := openOp(s.clientID, openHow{owner: "o", access: proto.ShareAccessWrite, claim: proto.ClaimFH})
	s.lost(putfh(o.fh), open)
	remover.do(putfh(root), named(proto.OpRemove, "f")).is(proto.OK)
	w.takeover(s)
	s.again(putfh(o.fh), open).is(proto.OK)
	s.slot++ // the first request on any slot might be a retransmission
	s.do(putfh(o.fh), open).is(proto.ErrStale)
}

// publishFS can fail one Open as if the file had just been replaced.
type publishFS struct {
	vfs.FS
	replaced atomic.Bool
}

func (f *publishFS) Open(r *vfs.Request, file vfs.File) error {
	if f.replaced.Swap(false) {
		return cluster.ESTALE
	}
	return f.FS.Open(r, file)
}

func TestOpenByNameRacesWithRename(t *testing.T) {
	fs := &publishFS{}
	s := newRig(t, func(c *Config) { fs.FS, c.FS = c.FS, fs }).newSession("a")
	s.mustOpen(s.root(), openHow{create: true, name: "f"})
	fs.replaced.Store(true)
	s.mustOpen(s.root(), openHow{name: "f"})
}

// TestLockOfRemovedFile checks which locks make a client look the name of its file up again: it gets
// the lock, one GETATTR that it cannot cache, and then STALE until it unlocks.
func TestLockOfRemovedFile(t *testing.T) {
	for name, x := range map[string]struct {
		kind                         uint32
		off                          uint64
		content                      string
		own, early, denied, lookedUp bool
	}{
		"a waiter":                                 {kind: proto.WriteLt, lookedUp: true},
		"a waiter for a pid file":                  {kind: proto.WritewLt, content: "1", lookedUp: true},
		"a waiter for a shared lock":               {kind: proto.ReadLt, lookedUp: true},
		"a waiter for a later byte":                {kind: proto.WriteLt, off: 1, lookedUp: true},
		"a writer of a record":                     {kind: proto.WriteLt, off: 1, content: "data"},
		"a reader of a replaced file":              {kind: proto.ReadLt, content: "data"},
		"a waiter for a shared lock of a pid file": {kind: proto.ReadLt, content: "1", denied: true, lookedUp: true},
		"a database":                               {kind: proto.WriteLt, off: 1 << 30},
		"the remover":                              {kind: proto.WriteLt, own: true},
		"an earlier holder":                        {kind: proto.WriteLt, early: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			s, remover := r.newSession("Linux NFSv4.2 locker"), r.newSession("remover")
			if x.own {
				remover = s
			}
			root := s.root()
			o := s.mustOpen(root, openHow{create: true, name: "f", access: proto.ShareAccessBoth})
			s.is(o.fh, writeOp(o.sid, 0, proto.FileSync, []byte(x.content)), proto.OK)
			remove := func() { remover.is(root, named(proto.OpRemove, "f"), proto.OK) }
			if x.denied {
				held := remover.mustLock(remover.mustOpen(root, openHow{name: "f", access: proto.ShareAccessBoth}), proto.WriteLt, 0, "holder")
				s.is(o.fh, s.lockOp(lockArgs{kind: x.kind, len: 1, owner: "owner", sid: o.sid}), proto.ErrDenied)
				remover.is(o.fh, unlockOp(held, 0, ^uint64(0)), proto.OK)
			}
			if !x.early {
				remove()
			}
			lock := s.mustLock(o, x.kind, x.off, "owner")
			if x.early {
				remove()
			}
			stat := func(want proto.Status, cacheable bool) {
				t.Helper()
				st, d := s.one(o.fh, proto.OpGetattr, getattr(proto.AttrNumlinks, proto.AttrTimeMetadata))
				if st != want {
					t.Fatalf("GETATTR returns %v, want %v", st, want)
				}
				if st != proto.OK {
					return
				}
				if shown, _ := decodeBitmap(d); shown.has(proto.AttrTimeMetadata) != cacheable || !shown.has(proto.AttrNumlinks) {
					t.Errorf("GETATTR shows %v, want the ctime: %v", shown, cacheable)
				}
			}
			s.do(putfh(o.fh), readOp(o.sid, 0, 1), getattr(proto.AttrSize)).is(proto.OK)
			stat(proto.OK, !x.lookedUp)
			if x.lookedUp {
				stat(proto.ErrStale, false)
				s.do(putfh(o.fh), readOp(o.sid, 0, 1), getattr(proto.AttrSize)).is(proto.OK)
				s.is(o.fh, unlockOp(lock, 0, ^uint64(0)), proto.OK)
			}
			stat(proto.OK, true)
		})
	}
}

// TestLockOfRemovedFileAfterFailover locks a removed file under an open from before a failover. The descriptor of
// a client's own temporary file must keep working, and a waiter must still notice that its lock file is gone.
func TestLockOfRemovedFileAfterFailover(t *testing.T) {
	for waits, want := range map[bool]proto.Status{false: proto.OK, true: proto.ErrStale} {
		w := newWorld(t)
		s := w.r.newSession("Linux NFSv4.2 locker")
		root := s.root()
		o := s.mustOpen(root, openHow{create: true, name: "f", access: proto.ShareAccessBoth})
		if !waits {
			s.is(root, named(proto.OpRemove, "f"), proto.OK)
		}
		w.takeover(s)
		if waits {
			holder := w.r.newSession("holder")
			held := holder.mustLock(holder.mustOpen(root, openHow{name: "f", access: proto.ShareAccessBoth}), proto.WriteLt, 0, "holder")
			s.is(o.fh, s.lockOp(lockArgs{kind: proto.WriteLt, len: 1, owner: "owner", sid: o.sid}), proto.ErrDenied)
			holder.is(root, named(proto.OpRemove, "f"), proto.OK)
			holder.is(o.fh, unlockOp(held, 0, ^uint64(0)), proto.OK)
		}
		s.mustLock(o, proto.WriteLt, 0, "owner")
		s.is(o.fh, getattr(proto.AttrNumlinks), proto.OK)
		s.is(o.fh, getattr(proto.AttrNumlinks), want)
	}
}
