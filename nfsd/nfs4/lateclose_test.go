package nfs4

import (
	"context"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// lostCloses accepts every late close and never deletes its record, as if the node had crashed.
type lostCloses struct{ vfs.FS }

func (lostCloses) MayCloseLater(vfs.File) bool                  { return true }
func (lostCloses) CloseLater(vfs.File, vfs.StateID) bool        { return true }
func (lostCloses) FinishCloses(context.Context, vfs.File) error { return nil }

func losesCloses(c *Config) { c.FS = lostCloses{c.FS} }

// awaitedCloses allows no late close. It deletes the record of a queued close in FinishCloses, unless it is fenced.
type awaitedCloses struct {
	vfs.FS
	fenced  bool
	queued  []vfs.StateID
	deleted int
}

func (*awaitedCloses) MayCloseLater(vfs.File) bool { return false }

func (a *awaitedCloses) CloseLater(_ vfs.File, other vfs.StateID) bool {
	a.queued = append(a.queued, other)
	return true
}

func (a *awaitedCloses) FinishCloses(ctx context.Context, f vfs.File) error {
	queued := a.queued
	a.queued = nil
	if a.fenced {
		return nil
	}
	for _, other := range queued {
		if err := a.DropState(vfs.NewRequest(ctx, vfs.Cred{}), f, other, true); err != nil {
			return err
		}
		a.deleted++
	}
	return nil
}

// TestAwaitedCloseUsesTheQueue closes a file that may not be closed late. The queue must delete its record, so that
// closes share commits. The record must be gone before the reply, also if the queue has dropped the close.
func TestAwaitedCloseUsesTheQueue(t *testing.T) {
	for fenced, want := range map[bool]int{false: 1, true: 0} {
		queue := &awaitedCloses{fenced: fenced}
		r := newRig(t, func(c *Config) { queue.FS, c.FS = c.FS, queue })
		s := r.newSession("a")
		o := s.mustOpen(s.root(), openHow{create: true, name: "new", access: toWrite})
		r.wantRecordedOpen(o.fh, true)
		s.do(putfh(o.fh), closeOp(o.sid)).is(proto.OK)
		r.wantRecordedOpen(o.fh, false)
		if queue.deleted != want {
			t.Errorf("with fenced %v, the queue has deleted %d records, want %d", fenced, queue.deleted, want)
		}
	}
}

func (r *rig) wantRecordedOpen(fh []byte, want bool) {
	r.t.Helper()
	got := false
	for _, s := range r.states(fh) {
		got = got || s.Kind == vfs.StateOpen
	}
	if got != want {
		r.t.Fatalf("the file has a recorded open: %v, want %v", got, want)
	}
}

// TestWhichClosesWait checks that only the record of a plain open outlasts the reply to its CLOSE.
func TestWhichClosesWait(t *testing.T) {
	create := openHow{create: true, name: "new", access: toWrite}
	closeWaits := func(r *rig, s *sess, o opened, waits bool) {
		r.t.Helper()
		r.wantRecordedOpen(o.fh, true)
		s.do(putfh(o.fh), closeOp(o.sid)).is(proto.OK)
		r.wantRecordedOpen(o.fh, !waits)
	}
	t.Run("plain", func(t *testing.T) {
		r := newRig(t, losesCloses)
		s := r.newSession("a")
		closeWaits(r, s, s.mustOpen(s.root(), create), false)
	})
	t.Run("no witness", func(t *testing.T) {
		r := newRig(t, func(c *Config) {
			losesCloses(c)
			c.Witness = func(context.Context, state.LateClose) bool { return false }
		})
		s := r.newSession("a")
		closeWaits(r, s, s.mustOpen(s.root(), create), true)
	})
	t.Run("deny mode", func(t *testing.T) {
		r := newRig(t, losesCloses)
		s := r.newSession("a")
		denying := create
		denying.deny = proto.ShareDenyWrite
		closeWaits(r, s, s.mustOpen(s.root(), denying), true)
	})
	t.Run("lock", func(t *testing.T) {
		r := newRig(t, losesCloses)
		s := r.newSession("a")
		o := s.mustOpen(s.root(), create)
		lock, st := s.lock(o.fh, lockArgs{kind: proto.WriteLt, len: 1, owner: "owner", sid: o.sid})
		if st != proto.OK {
			t.Fatal(st)
		}
		s.do(putfh(o.fh), unlockOp(lock, 0, 1)).is(proto.OK)
		closeWaits(r, s, o, true)
	})
	t.Run("write delegation", func(t *testing.T) {
		r, s, _, root, fh := delegRig(t, func(c *Config) {
			losesCloses(c)
			writes(c)
		})
		s.mustWrite(root, "f", fh)
		closeWaits(r, s, s.mustOpen(root, create), true)
	})
	t.Run("Kerberos", func(t *testing.T) {
		r := newRig(t, func(c *Config) {
			losesCloses(c)
			c.Flavors = []Flavor{Sys, Krb5i}
		})
		s := r.newSession("a")
		o := s.mustOpen(s.root(), create)
		r.wantRecordedOpen(o.fh, true)
		minorCompoundAs(t, r.p, 2, withGSS(oncrpc.GSSIntegrity, 0), s.sequence(1, 1), putfh(o.fh), closeOp(o.sid)).is(proto.OK)
		r.wantRecordedOpen(o.fh, false)
	})
	t.Run("NFSv4.0", func(t *testing.T) {
		r := newRig(t, losesCloses)
		w := r.dial()
		fh, sid := w.opened40(w.client40("a", 1, "0.0.0.0.0.0"), "owner", "new", toWrite, 0)
		r.wantRecordedOpen(fh, true)
		w.do40(putfh(fh), stateidOp(proto.OpClose, func(e *xdr.Encoder) { e.Uint32(3) }, sid, nil)).is(proto.OK)
		r.wantRecordedOpen(fh, false)
	})
	t.Run("pNFS", func(t *testing.T) {
		layoutTest(t, func(_ *testing.T, x *layoutRig) {
			x.striped.FS = lostCloses{x.striped.FS}
			x.layout(x.file.sid, proto.LayoutIOModeRW)
			unscoped := x.mem.AppendHandle(nil, x.files["/main/p/a/f"])
			x.r.wantRecordedOpen(unscoped, true)
			x.onFile(proto.OK, closeOp(x.file.sid))
			x.r.wantRecordedOpen(unscoped, false)
		})
	})
}

// TestCloseOpen lets an administrator close a file that a client is using. The client must have to open the file again before
// it gets a lock, because a lock without a recorded open would not survive a failover. The locked file must then stay open.
func TestCloseOpen(t *testing.T) {
	r := newRig(t, nil)
	s := r.newSession("a")
	closeOpen := func(o opened) error { return r.p.CloseOpen(t.Context(), s.clientID, mustFile(t, r, o.fh), o.sid.Other) }
	lock := func(o opened) proto.Status {
		_, st := s.lock(o.fh, lockArgs{kind: proto.WriteLt, len: 1, owner: "owner", sid: o.sid})
		return st
	}
	how := openHow{create: true, name: "f", access: toWrite}
	o := s.mustOpen(s.root(), how)
	if err := closeOpen(o); err != nil {
		t.Fatal(err)
	}
	r.wantRecordedOpen(o.fh, false)
	if st := lock(o); st != proto.ErrBadStateid {
		t.Fatalf("a lock under the closed open has got %v", st)
	}

	o = s.mustOpen(s.root(), how)
	if st := lock(o); st != proto.OK {
		t.Fatalf("a lock under the new open has got %v", st)
	}
	if err := closeOpen(o); !errors.Is(err, cluster.ELOCKED) {
		t.Errorf("closing the locked file: got %v, want ELOCKED", err)
	}
	r.wantRecordedOpen(o.fh, true)
}
