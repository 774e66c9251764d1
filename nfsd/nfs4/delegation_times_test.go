package nfs4

import (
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

func TestDelegatedTimesNeedTheirDelegation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, s, _, root, _ := delegRig(t, writes)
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
		r, s, cb, root, _ := delegRig(t, writes)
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
			listed := func() bitmap {
				_, x := b.one(root, proto.OpReaddir, readdirOp(0, 4096, proto.AttrSize, proto.AttrTimeModify))
				x.Skip(8 + 4 + 8)
				x.Opaque(9)
				attrs, _ := decodeBitmap(x)
				return attrs
			}
			if got := listed(); got != attrSet(proto.AttrSize) || cb.recalled(sid) {
				t.Errorf("READDIR returned %v, and recalled: %v", got, cb.recalled(sid))
			}
			stat := b.start(putfh(fh), getattr(proto.AttrTimeModify))
			until(t, "the delegation is recalled", func() bool { return cb.recalled(sid) })
			s.ends(proto.OK, putfh(fh), reportTimes(sid), delegreturnOp(sid))
			rep := seqDone(b.wait(stat))
			rep.ok(proto.OpPutfh)
			decodeBitmap(rep.ok(proto.OpGetattr))
			var got vfs.Time
			if decodeTime(xdr.NewDecoder(rep.d.Opaque(12)), &got); got != archived {
				t.Errorf("GETATTR returned the time %d, want %d", got, archived)
			}
			if got := listed(); !got.has(proto.AttrTimeModify) {
				t.Errorf("READDIR returned %v after the return", got)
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
		_, s, _, root, _ := delegRig(t, func(c *Config) { writes(c); fs.FS, c.FS = c.FS, fs })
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
