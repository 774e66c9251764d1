package nfs4

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// A copy that resumes after a failover must not continue from the live file.
func TestCopyRecordKeepsSnapshot(t *testing.T) {
	src, dst := vfs.File{Volume: 1, Ino: 2, Gen: 3, Snapshot: 4}, vfs.File{Volume: 5, Ino: 6, Gen: 7}
	for _, scope := range []vfs.File{{}, {Volume: 5, Ino: 8, Gen: 9}} {
		record := (&copyJob{src: src, dst: dst, scope: scope}).record()
		if j, ok := recordedJob(dst, &record); !ok || j.src != src || j.scope != scope {
			t.Errorf("got %+v, want source %v and scope %v", j, src, scope)
		}
	}
}

// A snapshotFS shows the live file "f" also as "old", which is in a snapshot until deleted is set.
type snapshotFS struct {
	vfs.FS
	deleted atomic.Bool
}

func (s *snapshotFS) Lookup(r *vfs.Request, dir vfs.File, name string) (vfs.File, vfs.Attr, error) {
	if name != "old" {
		return s.FS.Lookup(r, dir, name)
	}
	f, attr, err := s.FS.Lookup(r, dir, "f")
	return f.At(1), attr, err
}

func (s *snapshotFS) Getattr(r *vfs.Request, f vfs.File) (vfs.Attr, error) {
	if !f.Live() && s.deleted.Load() {
		return vfs.Attr{}, cluster.ESTALE
	}
	return s.FS.Getattr(r, f)
}

func (s *snapshotFS) States(r *vfs.Request, f vfs.File) ([]vfs.State, error) {
	if !f.Live() && s.deleted.Load() {
		return nil, cluster.ESTALE
	}
	return s.FS.States(r, f)
}

func (s *snapshotFS) StatesOf(r *vfs.Request, f vfs.File, client uint64) ([]vfs.State, error) {
	if !f.Live() && s.deleted.Load() {
		return nil, cluster.ESTALE
	}
	return s.FS.StatesOf(r, f, client)
}

// TestCloseInDeletedSnapshot opens a file in a snapshot. Another front-end takes over, and the snapshot
// is deleted before that front-end has seen the open's stateid. The CLOSE must succeed in every minor
// version, with the GETATTR that Linux puts before it. A stateid that was never issued must be refused.
func TestCloseInDeletedSnapshot(t *testing.T) {
	start := func(t *testing.T) (*world, *snapshotFS) {
		fs := new(snapshotFS)
		longLease := func(c *Config) { c.Lease = time.Hour }
		w := newWorldWith(t, longLease, func(c *Config) { fs.FS, c.FS = c.FS, fs })
		creator := w.r.newSession("creator")
		creator.mustOpen(creator.root(), openHow{create: true, name: "f", access: toRead})
		return w, fs
	}
	forge := func(sid state.Stateid) state.Stateid {
		sid.Other[len(sid.Other)-1] ^= 1
		return sid
	}
	old := openHow{owner: "o", name: "old", access: toRead}

	t.Run("4.2", func(t *testing.T) {
		w, fs := start(t)
		s := w.r.newSession("a")
		o := s.mustOpen(s.root(), old)
		w.takeover(s)
		s.root() // only the first request in a slot can be a retransmission from before the takeover
		fs.deleted.Store(true)
		s.do(putfh(o.fh), getattr(proto.AttrChange), closeOp(o.sid)).is(proto.OK)
		s.do(putfh(o.fh), getattr(proto.AttrChange), closeOp(forge(o.sid))).is(proto.ErrStale)
	})
	t.Run("4.0", func(t *testing.T) {
		w, fs := start(t)
		a := w.r.dial()
		id := a.client40("a", 1, "0.0.0.0.0.0")
		fh, sid, _ := a.do40(append(lookupMain(), openOp(id, old), simple(proto.OpGetfh))...).opened40()
		r := a.do40(putfh(fh), stateidOp(proto.OpOpenConfirm, nil, sid, func(e *xdr.Encoder) { e.Uint32(1) }))
		r.ok(proto.OpPutfh)
		sid = state.DecodeStateid(r.ok(proto.OpOpenConfirm))
		w.takeover()
		w.r.advance(10 * time.Minute) // the CLOSE cannot be a retransmission from before the takeover
		fs.deleted.Store(true)
		b := w.r.dial()
		b.do40(putfh(fh), getattr(proto.AttrChange), close40(2, sid)).is(proto.OK)
		b.do40(putfh(fh), getattr(proto.AttrChange), close40(3, forge(sid))).is(proto.ErrStale)
	})
}
