package nfs4

import (
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const (
	timesWrite = xorWrite | proto.ShareAccessWantDelegTimestamps
	archived   = vfs.Time(1234567890123) // a modification time from an archive
)

// withTimes turns on write delegations that can include the times.
func withTimes(c *Config) { c.DelegateWrite, c.DelegateTimes = true, true }

// setTimes is a SETATTR of the given attributes, which all have the value at.
func setTimes(sid state.Stateid, at vfs.Time, attrs ...int) op {
	return stateidOp(proto.OpSetattr, nil, sid, func(e *xdr.Encoder) {
		encodeBitmap(e, attrSet(attrs...))
		e.Uint32(uint32(12 * len(attrs)))
		for range attrs {
			encodeTime(e, at)
		}
	})
}

func reportTimes(sid state.Stateid) op {
	return setTimes(sid, archived, proto.AttrTimeDelegAccess, proto.AttrTimeDelegModify)
}

func (s *sess) createWithTimes(dir []byte, name string) (state.Stateid, []byte) {
	s.t.Helper()
	d, fh := s.createFor(dir, name, timesWrite)
	if d.kind != proto.OpenDelegateWriteAttrsDeleg || !d.noOpen {
		s.t.Fatalf("got %+v, want a delegation with times and no open", d)
	}
	return d.sid, fh
}

func mtimeOf(t *testing.T, s *sess, fh []byte) (mtime vfs.Time) {
	t.Helper()
	decodeTime(attrValue(t, s, fh, proto.AttrTimeModify), &mtime)
	return mtime
}

// takeMtime decodes a fattr4 that must have time_modify and nothing else.
func takeMtime(t *testing.T, d *xdr.Decoder) (mtime vfs.Time) {
	t.Helper()
	if got, _ := decodeBitmap(d); got != attrSet(proto.AttrTimeModify) {
		t.Fatalf("got the attributes %v, want time_modify", got)
	}
	decodeTime(xdr.NewDecoder(d.Opaque(12)), &mtime)
	return mtime
}

// Without DelegateTimes, a client that asks for the times gets a delegation without them.
func TestTimesAreNotDelegatedByDefault(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, s, _, root, _ := delegRig(t, writes)
		d, fh := s.createFor(root, "new", timesWrite)
		if d.kind != proto.OpenDelegateWrite || !d.noOpen {
			t.Fatalf("got %+v, want a delegation without times and no open", d)
		}
		s.ends(proto.ErrBadStateid, putfh(fh), reportTimes(d.sid))
	})
}

// A front-end without DelegateTimes takes over while the reply with such a delegation is lost.
func TestDelegatedTimesOutlastTheSetting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _, root, _ := delegWorld(t)
		w.fnc.after.Store(w.fnc.calls.Load() + 1)
		ops := s.lost(s.createOps(root, "new", timesWrite, 0)...)
		w.also = func(c *Config) { c.Delegate, c.DelegateWrite = func(vfs.Volume) bool { return true }, true }
		w.takeover(s)
		d, fh := s.takeCreated(seqDone(s.again(ops...)))
		if d.kind != proto.OpenDelegateWriteAttrsDeleg {
			t.Fatalf("got %+v, want the delegation with times", d)
		}
		s.ends(proto.OK, putfh(fh), reportTimes(d.sid), delegreturnOp(d.sid))
		if got := mtimeOf(t, s, fh); got != archived {
			t.Errorf("got the time %d, want %d", got, archived)
		}
	})
}

// The attributes that follow an OPEN include what the holder has stored because of its recall.
func TestOpenReturnsAttributesFromAfterRecall(t *testing.T) {
	for name, how := range map[string]openHow{
		"by name":   {name: "new"},
		"by handle": {claim: proto.ClaimFH},
		"or create": {name: "new", create: true},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			r, s, cb, root, _ := delegRig(t, withTimes)
			sid, fh := s.createWithTimes(root, "new")
			b, _ := r.another("b")
			at := root
			if how.claim == proto.ClaimFH {
				at = fh
			}
			how.owner, how.access = "o", proto.ShareAccessRead
			open := b.start(putfh(at), openOp(b.clientID, how), getattr(proto.AttrTimeModify))
			until(t, "the delegation is recalled", func() bool { return cb.recalled(sid) })
			s.ends(proto.OK, putfh(fh), reportTimes(sid), delegreturnOp(sid))
			rep := seqDone(b.wait(open))
			rep.ok(proto.OpPutfh)
			b.opened(rep.ok(proto.OpOpen))
			if got := takeMtime(t, rep.ok(proto.OpGetattr)); got != archived {
				t.Errorf("got the time %d, want %d", got, archived)
			}
		})
	}
}

// A change from a second mount of the holder waits for the report, which would date it back.
func TestOwnChangeWaitsForDelegatedTimes(t *testing.T) {
	touch := stateidOp(proto.OpSetattr, nil, state.Anonymous, func(e *xdr.Encoder) {
		encodeBitmap(e, attrSet(proto.AttrTimeModifySet))
		e.Opaque(make([]byte, 4)) // SET_TO_SERVER_TIME4
	})
	for _, name := range []string{"open", "open or create", "truncate", "touch"} {
		bubble.Run(t, name, func(t *testing.T) {
			_, s, cb, root, _ := delegRig(t, withTimes)
			sid, fh := s.createWithTimes(root, "new")
			s.ends(proto.OK, putfh(fh), setSize(sid, 1), setMode(0o600))
			if cb.recalled(sid) {
				t.Fatal("the holder's own cache has caused a recall")
			}
			how := openHow{owner: "second", name: "new", access: proto.ShareAccessWrite, create: name == "open or create"}
			ops := []op{putfh(root), openOp(s.clientID, how)}
			switch name {
			case "truncate":
				ops = []op{putfh(fh), setSize(state.Anonymous, 2)}
			case "touch":
				ops = []op{putfh(fh), touch}
			}
			s.contested(cb, sid, fh, func() proto.Status { return s.wait(s.start(ops...)).status }, func() {
				s.ends(proto.OK, putfh(fh), writeOp(sid, 0, proto.FileSync, []byte("x")), reportTimes(sid))
			})
		})
	}
}

// A copy into a file waits for the report of its times, which some kernels do not advance for it.
func TestCopyWaitsForDelegatedTimes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, s, cb, root, _ := delegRig(t, withTimes)
		src := s.mustOpen(root, openHow{name: "f", access: proto.ShareAccessRead})
		sid, fh := s.createWithTimes(root, "new")
		copied := s.start(putfh(src.fh), simple(proto.OpSavefh), putfh(fh), copyOp(src, opened{sid: sid}))
		until(t, "the delegation is recalled", func() bool { return cb.recalled(sid) })
		s.slot++
		s.ends(proto.OK, putfh(fh), reportTimes(sid), delegreturnOp(sid))
		s.slot--
		if st := s.wait(copied).status; st != proto.OK || mtimeOf(t, s, fh) == archived {
			t.Errorf("got %v and the time %d, want that of the copy", st, mtimeOf(t, s, fh))
		}
	})
}

// listMtimes decodes the reply to a PUTFH and a READDIR of time_modify.
func listMtimes(t *testing.T, rep *reply) (mtimes []vfs.Time, cookie uint64, eof bool) {
	t.Helper()
	rep.ok(proto.OpPutfh)
	d := rep.ok(proto.OpReaddir)
	d.Uint64() // cookieverf
	for d.Bool() {
		cookie = d.Uint64()
		d.Opaque(cluster.MaxName)
		mtimes = append(mtimes, takeMtime(t, d))
	}
	return mtimes, cookie, d.Bool()
}

// READDIR returns the holder's times for every entry, and recalls a bounded number at once.
func TestReaddirRecallsDelegatedTimes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, cb, root, _ := delegWorld(t)
		held := map[state.Stateid][]byte{}
		for i := range maxListedDelegations + 3 {
			sid, fh := s.createWithTimes(root, strconv.Itoa(i))
			held[sid] = fh
		}
		w.r.run()
		b := w.otherNode().newSession("b")
		var cookie uint64
		for _, want := range []int{maxListedDelegations, 3} {
			list := b.start(putfh(root), readdirOp(cookie, 1<<16, proto.AttrTimeModify))
			left := len(held) - want
			until(t, "the delegations are recalled", func() bool {
				for sid, fh := range held {
					if cb.recalled(sid) {
						s.ends(proto.OK, putfh(fh), reportTimes(sid), delegreturnOp(sid))
						delete(held, sid)
					}
				}
				return len(held) <= left
			})
			mtimes, next, eof := listMtimes(t, seqDone(b.wait(list)))
			if !slices.Equal(mtimes, slices.Repeat([]vfs.Time{archived}, want)) || eof != (left == 0) {
				t.Fatalf("got the times %v and eof %v, want %d of %d", mtimes, eof, want, archived)
			}
			cookie = next
		}
	})
}

func TestSilentHolderOfTimesDelaysReaddirBriefly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _, root, _ := delegWorld(t)
		for _, name := range []string{"a", "b", "c"} {
			s.createWithTimes(root, name)
		}
		b, start := w.otherNode().newSession("b"), time.Now()
		mtimes, _, eof := listMtimes(t, b.do(putfh(root), readdirOp(0, 4096, proto.AttrTimeModify)))
		if len(mtimes) != 3 || !eof || time.Since(start) > 2*holderWait {
			t.Errorf("got the times %v and eof %v after %v", mtimes, eof, time.Since(start))
		}
	})
}

func TestDelegatedTimesNeedTheirDelegation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, s, _, root, _ := delegRig(t, withTimes)
		sid, fh := s.createWithTimes(root, "times")
		plain, plainFH := s.createFor(root, "plain", proto.ShareAccessWrite)
		for _, other := range []state.Stateid{state.Anonymous, plain.open, plain.sid, sid} {
			s.ends(proto.ErrBadStateid, putfh(plainFH), reportTimes(other))
		}
		b, _ := r.another("b")
		b.ends(proto.ErrBadStateid, putfh(fh), reportTimes(sid))
		s.cred = user(7)
		s.ends(proto.ErrAccess, putfh(fh), reportTimes(sid))
		s.cred = user(0)
		s.ends(proto.ErrInval, putfh(fh), stateidOp(proto.OpSetattr, nil, sid, func(e *xdr.Encoder) {
			encodeBitmap(e, attrSet(proto.AttrMode, proto.AttrTimeDelegModify))
			e.Opaque(make([]byte, 4+12))
		}))
		s.ends(proto.ErrInval, putfh(fh), getattr(proto.AttrTimeDelegModify))
		if mtimeOf(t, s, fh) == archived || mtimeOf(t, s, plainFH) == archived {
			t.Fatal("a refused SETATTR has changed the time")
		}
		st, x := s.one(fh, proto.OpSetattr, reportTimes(sid), delegreturnOp(sid))
		if done, _ := decodeBitmap(x); st != proto.OK || done != delegatedTimes || mtimeOf(t, b, fh) != archived {
			t.Errorf("got %v, the attributes %v and the time %d", st, done, mtimeOf(t, b, fh))
		}
		s.ends(proto.ErrBadStateid, putfh(fh), reportTimes(sid))
	})
}

func TestDelegatedTimesAskedOfHolder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, s, cb, root, _ := delegRig(t, withTimes)
		sid, fh := s.createWithTimes(root, "new")
		b, _ := r.another("b")
		was := attrValue(t, s, fh, proto.AttrChange).Uint64()
		for dirty := range uint64(2) {
			cb.mu.Lock()
			cb.holds = &fattr{change: was + dirty, mtime: archived}
			cb.mu.Unlock()
			if got := mtimeOf(t, b, fh); got != archived || cb.recalled(sid) {
				t.Errorf("got the time %d, and a recall: %v", got, cb.recalled(sid))
			}
			if change := attrValue(t, b, fh, proto.AttrChange).Uint64(); (change > was) != (dirty > 0) {
				t.Errorf("got the change attribute %d after %d, dirty: %d", change, was, dirty)
			}
		}
	})
}

func TestDelegatedTimesSeenFromOtherNode(t *testing.T) {
	for name, failover := range map[string]bool{"same front-end": false, "after a failover": true} {
		bubble.Run(t, name, func(t *testing.T) {
			w, s, cb, root, _ := delegWorld(t)
			sid, fh := s.createWithTimes(root, "new")
			if failover {
				w.takeover(s)
				s.compound(bindOp(s.id, proto.CDFCForeOrBoth)).is(proto.OK)
			}
			w.r.run()
			b := w.otherNode().newSession("b")
			stat := b.start(putfh(fh), getattr(proto.AttrTimeModify))
			until(t, "the delegation is recalled", func() bool { return cb.recalled(sid) })
			s.ends(proto.OK, putfh(fh), reportTimes(sid), delegreturnOp(sid))
			rep := seqDone(b.wait(stat))
			rep.ok(proto.OpPutfh)
			if got := takeMtime(t, rep.ok(proto.OpGetattr)); got != archived {
				t.Errorf("GETATTR returned the time %d, want %d", got, archived)
			}
		})
	}
}

func TestSilentHolderOfTimesDelaysGetattrBriefly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _, root, _ := delegWorld(t)
		_, fh := s.createWithTimes(root, "new")
		b, start := w.otherNode().newSession("b"), time.Now()
		if mtimeOf(t, b, fh); time.Since(start) > 2*holderWait {
			t.Errorf("GETATTR took %v", time.Since(start))
		}
	})
}

// A busyFS refuses Setattr while it is busy.
type busyFS struct {
	vfs.FS
	busy atomic.Bool
}

func (f *busyFS) Setattr(r *vfs.Request, x vfs.File, set vfs.SetAttr, opened bool) (vfs.Attr, error) {
	if f.busy.Load() {
		return vfs.Attr{}, cluster.EAGAIN
	}
	return f.FS.Setattr(r, x, set, opened)
}

// Linux repeats the SETATTR only after an error of SEQUENCE.
func TestDelegatedTimesSurviveDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := &busyFS{}
		_, s, _, root, _ := delegRig(t, func(c *Config) { withTimes(c); fs.FS, c.FS = c.FS, fs })
		sid, fh := s.createWithTimes(root, "new")
		fs.busy.Store(true)
		rep := s.wait(s.start(putfh(fh), reportTimes(sid), delegreturnOp(sid)))
		rep.is(proto.ErrDelay)
		if st := rep.next(proto.OpSequence); st != proto.ErrDelay || rep.d.Remaining() != 0 {
			t.Fatalf("SEQUENCE returned %v, and %d bytes follow", st, rep.d.Remaining())
		}
		fs.busy.Store(false)
		s.seq[s.slot]--
		s.ends(proto.OK, putfh(fh), reportTimes(sid), delegreturnOp(sid))
		if got := mtimeOf(t, s, fh); got != archived {
			t.Errorf("got the time %d, want %d", got, archived)
		}
	})
}
