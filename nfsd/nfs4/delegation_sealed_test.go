package nfs4

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// A sealedFS reports all its files as being under one seal.
type sealedFS struct {
	vfs.FS
	index       atomic.Uint64 // 0: not sealed
	checks      atomic.Int64  // if positive, calls of Sealed until the seal ends
	unsealing   atomic.Bool   // the first seal is ending
	unavailable atomic.Bool
	files       sync.Map // vfs.Ino to vfs.File
}

func (s *sealedFS) Sealed(f vfs.File) (vfs.SealID, bool) {
	s.files.Store(f.Ino, f)
	index := s.index.Load()
	if s.checks.Add(-1) == 0 {
		s.index.Store(0)
	}
	return vfs.SealID{Index: index}, index != 0
}

func (s *sealedFS) FindSealed(_ *vfs.Request, _ vfs.VolumeID, ino vfs.Ino) (vfs.File, vfs.SealID, error) {
	if s.unavailable.Load() {
		return vfs.File{}, vfs.SealID{}, cluster.EAGAIN
	}
	if f, ok := s.files.Load(ino); ok && s.unsealing.Load() {
		return f.(vfs.File), vfs.SealID{Index: 1}, nil
	}
	if f, ok := s.files.Load(ino); ok && s.index.Load() != 0 {
		return f.(vfs.File), vfs.SealID{Index: s.index.Load()}, nil
	}
	return vfs.File{}, vfs.SealID{}, cluster.ESTALE
}

// A sealedRig is a client of a sealed directory whose files are named by their index.
type sealedRig struct {
	*sess
	seals     *sealedFS
	cb        *cbClient
	configure func(*Config)
	dir       []byte
	fhs       [][]byte
}

func newSealedRig(t *testing.T, files, limit int) *sealedRig {
	x, reg := &sealedRig{seals: &sealedFS{}}, newRegistry()
	x.configure = func(c *Config) {
		if x.seals.FS == nil {
			x.seals.FS = c.FS
		}
		reg.with(c)
		c.FS, c.DelegateSealed, c.MaxDelegations = x.seals, true, limit
	}
	_, x.sess, x.cb = cbRig(t, x.configure)
	x.r.run()
	x.dir = x.root()
	for i := range files {
		x.fhs = append(x.fhs, x.existing(x.dir, fmt.Sprint(i)))
	}
	x.seals.index.Store(1)
	x.ends(proto.OK, putfh(x.dir), getattr(proto.AttrChange))
	return x
}

func (x *sealedRig) failover(t *testing.T) {
	x.r.p.Abandon()
	x.r = newRig(t, x.configure)
	x.r.callbacks = []oncrpc.Program{x.cb.program()}
	x.r.run()
	x.wire = x.r.dial()
	x.compound(bindOp(x.id, proto.CDFCForeOrBoth)).is(proto.OK)
}

// openXor opens a file with OPEN_XOR_DELEGATION, and checks that it gets exactly one of the two.
func (x *sealedRig) openXor(i int) delegated {
	x.t.Helper()
	how := openHow{owner: "o", name: fmt.Sprint(i), access: toRead | proto.ShareAccessWantOpenXorDelegation}
	st, res := x.one(x.dir, proto.OpOpen, openOp(x.clientID, how))
	peek := *res
	peek.Skip(16 + 20)
	noOpen, d := peek.Uint32()&proto.OpenResultNoOpenStateid != 0, x.opened(res)
	if st != proto.OK || noOpen != (d.open == state.Anonymous) || noOpen != (d.kind == proto.OpenDelegateRead) {
		x.t.Fatalf("OPEN: %v, NO_OPEN_STATEID %v, %+v", st, noOpen, d)
	}
	return d
}

func getDirDelegationOp(e *xdr.Encoder) {
	e.Uint32(uint32(proto.OpGetDirDelegation))
	e.FixedOpaque(make([]byte, 4+4+12+12+4+4))
}

func (x *sealedRig) delegateDir(want uint32) (sid state.Stateid) {
	x.t.Helper()
	st, d := x.one(x.dir, proto.OpGetDirDelegation, getDirDelegationOp)
	if got := d.Uint32(); st != proto.OK || got != want {
		x.t.Fatalf("GET_DIR_DELEGATION: %v, result %d, want %d", st, got, want)
	}
	if want == proto.GDDOK {
		d.Uint64()
		sid = state.DecodeStateid(d)
	}
	return sid
}

func (x *sealedRig) wantStatus(sid state.Stateid, want proto.Status) {
	x.t.Helper()
	d := seqDone(x.wait(x.start(testStateids(sid)))).ok(proto.OpTestStateid)
	d.Uint32()
	if got := proto.Status(d.Uint32()); got != want {
		x.t.Fatalf("TEST_STATEID: %v, want %v", got, want)
	}
}

// unseal ends the first seal and checks the number of outstanding delegations.
func (x *sealedRig) unseal(want int) {
	x.t.Helper()
	x.seals.index.Store(0)
	var got int
	for range 2 {
		got = watcher{x.r.p}.Unsealing(vfs.SealID{Index: 1})
		synctest.Wait()
	}
	if got != want {
		x.t.Fatalf("%d delegations outstanding, want %d", got, want)
	}
}

// live advances the clock and renews the client's lease.
func (x *sealedRig) live(d time.Duration) {
	for range 4 {
		x.r.advance(d / 4)
		x.flags()
	}
}

func TestSealedGrants(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newSealedRig(t, 4, 3)
		x.delegateDir(proto.GDDOK)
		x.delegateDir(proto.GDDUnavail)
		x.ends(proto.ErrNotdir, putfh(x.fhs[0]), getDirDelegationOp)
		x.mustDelegate(x.dir, "0", x.fhs[0])
		sid := x.openXor(1).sid
		if _, _, opens := x.r.p.state.Counts(); opens != 0 {
			t.Errorf("%d opens, want 0", opens)
		}
		x.ends(proto.OK, putfh(x.fhs[1]), readOp(sid, 0, 1))
		x.ends(proto.ErrBadStateid, putfh(x.fhs[0]), readOp(sid, 0, 1))
		x.ends(proto.ErrOpenmode, putfh(x.fhs[1]), writeOp(sid, 0, proto.FileSync, []byte("x")))
		if x.openXor(2).kind != proto.OpenDelegateNone {
			t.Error("delegated beyond the limit")
		}
		x.ends(proto.OK, putfh(x.fhs[1]), delegreturnOp(sid))
		if d := x.openXor(1); d.kind != proto.OpenDelegateRead || d.sid == sid {
			t.Errorf("after a return: %+v, want a new delegation", d)
		}
		x.r.p.LetGo() // memfs panics if this closes a file that is not open
	})
}

func TestSealedDirectoryCachedBeforeLastChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newSealedRig(t, 1, 3)
		x.seals.index.Store(0)
		x.r.newSession("b").existing(x.dir, "new")
		x.seals.index.Store(2)
		x.delegateDir(proto.GDDUnavail)
	})
}

func TestSealedGrantRacesWithUnseal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newSealedRig(t, 1, 3)
		x.seals.checks.Store(1)
		if x.openXor(0).kind != proto.OpenDelegateNone {
			t.Error("delegated after the seal ended")
		}
		x.delegateDir(proto.GDDUnavail)
		x.unseal(0)
	})
}

// A client that keeps returning delegations may take longer than a lease for all of them.
func TestSealedRecall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const files = 130
		x := newSealedRig(t, files+1, 1000)
		held := map[state.Stateid][]byte{x.delegateDir(proto.GDDOK): x.dir}
		for i := range files {
			held[x.openXor(i).sid] = x.fhs[i]
		}
		x.seals.index.Store(2)
		other := x.openXor(files).sid
		for len(held) > 0 {
			x.unseal(len(held))
			x.cb.mu.Lock()
			recalled := x.cb.recalls
			x.cb.recalls = nil
			x.cb.mu.Unlock()
			if want := min(len(held), 64); len(recalled) != want {
				t.Fatalf("%d recalled at once, want %d", len(recalled), want)
			}
			x.live(x.r.p.cfg.Lease * 2 / 3)
			for _, sid := range recalled {
				x.ends(proto.OK, putfh(held[sid]), delegreturnOp(sid))
				delete(held, sid)
			}
		}
		x.unseal(0)
		x.wantStatus(other, proto.OK)
	})
}

func TestSealedRevocation(t *testing.T) {
	for _, end := range []string{"freed", "ignored", "expired"} {
		bubble.Run(t, end, func(t *testing.T) {
			const files = 70
			x := newSealedRig(t, files, 1000)
			var sids []state.Stateid
			for i := range files {
				sids = append(sids, x.openXor(i).sid)
			}
			x.unseal(files)
			late := x.r.p.cfg.Lease + time.Second
			if end == "expired" {
				x.r.advance(late)
				x.unseal(0)
			} else {
				x.live(late)
				x.unseal(files) // the client does not know yet
			}
			if got := x.flags(); got != proto.Seq4StatusRecallableStateRevoked {
				t.Errorf("flags %#x, want RECALLABLE_STATE_REVOKED", got)
			}
			for _, sid := range sids {
				x.wantStatus(sid, proto.ErrDelegRevoked)
				if end == "freed" {
					x.ends(proto.OK, freeOp(sid))
				}
			}
			if end == "ignored" {
				x.live(late)
			}
			x.unseal(0)
		})
	}
}

func TestSealedFailover(t *testing.T) {
	run := func(name string, test func(t *testing.T, x *sealedRig, file, dir state.Stateid)) {
		bubble.Run(t, name, func(t *testing.T) {
			x := newSealedRig(t, 1, 3)
			file, dir := x.openXor(0).sid, x.delegateDir(proto.GDDOK)
			x.failover(t)
			test(t, x, file, dir)
		})
	}
	run("restored and recalled", func(t *testing.T, x *sealedRig, file, dir state.Stateid) {
		x.wantStatus(dir, proto.OK)
		if x.flags() != proto.Seq4StatusRecallableStateRevoked {
			t.Error("only a reply to TEST_STATEID asked the client to test its delegations")
		}
		x.ends(proto.OK, putfh(x.fhs[0]), readOp(file, 0, 1))
		x.live(8 * time.Second)
		x.unseal(2)
		if !x.cb.recalled(file) || !x.cb.recalled(dir) {
			t.Error("a restored delegation was not recalled")
		}
	})
	run("lone SEQUENCE", func(t *testing.T, x *sealedRig, file, _ state.Stateid) {
		for range 3 {
			if x.flags() != proto.Seq4StatusRecallableStateRevoked {
				t.Fatal("the client is no longer told, although it may have ignored each reply")
			}
		}
		x.wantStatus(file, proto.OK)
		if x.flags() != 0 || x.r.p.KnowsDelegations() {
			t.Error("a client that is testing its delegations is told again, or counts as having finished")
		}
		x.live(8 * time.Second)
		if !x.r.p.KnowsDelegations() {
			t.Error("the client's tests never end")
		}
	})
	run("unsealed", func(_ *testing.T, x *sealedRig, file, _ state.Stateid) {
		x.unseal(1) // the client has not been notified
		x.wantStatus(file, proto.ErrDelegRevoked)
		x.ends(proto.OK, putfh(x.fhs[0]), claimCur(x.clientID, "c", toRead, file, ""))
		x.ends(proto.OK, putfh(x.fhs[0]), delegreturnOp(file))
		x.live(12 * time.Second)
		x.unseal(0)
	})
	// The node may have confirmed the unseal before the takeover, so nothing calls Unsealing.
	run("being unsealed", func(t *testing.T, x *sealedRig, file, _ state.Stateid) {
		x.seals.index.Store(0)
		x.seals.unsealing.Store(true)
		x.ends(proto.OK, putfh(x.dir))
		x.wantStatus(file, proto.OK)
		synctest.Wait()
		if !x.cb.recalled(file) {
			t.Fatal("the delegation was not recalled")
		}
		for range 7 {
			x.r.advance(time.Second)
			x.r.p.recalls.Wake()
			synctest.Wait()
		}
		if !x.r.p.state.Client(x.clientID).Hides(x.r.p.cfg.Now) {
			t.Error("the client is shown changes before it has returned the delegation")
		}
		x.ends(proto.OK, putfh(x.fhs[0]), claimCur(x.clientID, "c", toRead, file, ""))
		x.ends(proto.OK, putfh(x.fhs[0]), delegreturnOp(file))
		x.live(12 * time.Second)
		x.unseal(0)
	})
	run("sealed again", func(_ *testing.T, x *sealedRig, file, dir state.Stateid) {
		x.seals.index.Store(2)
		x.wantStatus(dir, proto.ErrDelegRevoked)
		x.ends(proto.ErrDelegRevoked, putfh(x.fhs[0]), readOp(file, 0, 1))
	})
	run("volume unavailable", func(_ *testing.T, x *sealedRig, file, _ state.Stateid) {
		x.seals.unavailable.Store(true)
		x.ends(proto.ErrDelay, testStateids(file))
		x.live(x.r.p.cfg.Lease)
		x.wantStatus(file, proto.ErrDelegRevoked)
	})
}

// TestOldClientsGetNoDelegations checks that a client that would mishandle the notice after a failover has no reason to
// get it. The next front-end must know the difference too.
func TestOldClientsGetNoDelegations(t *testing.T) {
	for name := range oldClients {
		bubble.Run(t, name, func(t *testing.T) {
			x := newSealedRig(t, 1, 3)
			x.sess, x.cb = x.r.another(name)
			for range 2 {
				x.ends(proto.OK, putfh(x.dir), getattr(proto.AttrChange))
				x.delegateDir(proto.GDDUnavail)
				if x.openXor(0).kind == proto.OpenDelegateRead {
					t.Fatal("a sealed file is delegated")
				}
				x.failover(t)
				if flags := x.flags(); flags != 0 {
					t.Fatalf("got the flags %#x after a failover", flags)
				}
			}
		})
		bubble.Run(t, name+", relaxed", func(t *testing.T) {
			r, _, _, root, _ := delegRig(t, func(c *Config) { c.DelegateWrite = true })
			s, _ := r.another(name)
			for _, how := range []openHow{{name: "f", access: toRead}, {name: "new", create: true, access: proto.ShareAccessBoth}} {
				if d, st := s.openFor(root, how); st != proto.OK || d.sid != (state.Stateid{}) {
					t.Errorf("%s: got %v and %+v, want no delegation", how.name, st, d)
				}
			}
		})
	}
}

func TestFirstDelegationAfterFailover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newSealedRig(t, 1, 3)
		x.failover(t)
		x.flags() // the first request may be a repetition, which gets no delegation
		x.mustDelegate(x.dir, "0", x.fhs[0])
	})
}
