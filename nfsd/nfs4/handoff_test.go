package nfs4

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// handover has another front-end take over in order. at, which may be nil, is called with
// what has just happened.
func (w *world) handover(at func(step string), clients ...*sess) {
	w.t.Helper()
	if at == nil {
		at = func(string) {}
	}
	ctx := context.Background()
	old, held := w.r, w.fnc
	if err := old.p.Quiesce(ctx); err != nil {
		w.t.Fatal(err)
	}
	at("quiet")
	opens := old.p.Opens()
	old.p.Abandon()
	w.r = newRig(w.t, func(c *Config) {
		w.join(c)
		c.Opens = opens
	})
	w.r.fs = old.fs
	w.r.clock.Store(old.clock.Load())
	at("taken over")
	if err := w.r.p.Settle(ctx); err != nil {
		w.t.Fatal(err)
	}
	old.p.LetGo()
	held.mu.Lock()
	for f, n := range held.opens {
		if n != 0 {
			w.t.Errorf("the old front-end has file %d open %d times still", f.Ino, n)
		}
	}
	held.mu.Unlock()
	for _, s := range clients {
		s.c.Close()
		minor := s.wire.minor
		s.wire, s.r, s.down = w.r.dial(), w.r, true
		s.wire.minor = minor
	}
}

// remove removes a file of the volume main through another front-end.
func (w *world) remove(name string) {
	w.t.Helper()
	r := vfs.NewRequest(context.Background(), vfs.Cred{})
	dir, _, err := w.fs.Lookup(r, vfs.Root, "main")
	if err == nil {
		_, err = w.fs.Remove(r, dir, name)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// gone checks that nothing keeps a file any more.
func (w *world) gone(fh []byte) {
	w.t.Helper()
	f, err := w.fs.ParseHandle(fh)
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := w.fs.Getattr(vfs.NewRequest(context.Background(), vfs.Cred{}), f); !errors.Is(err, cluster.ESTALE) {
		w.t.Errorf("the file is kept: it is open %d times (%v)", w.r.fs.Opens(f), err)
	}
}

// TestOpensHandedOver: a front-end knows what its clients had open to read at the one
// before, and the one before that, from the first moment. A file without a name stays as
// long, whatever its client does with it, and no longer.
func TestOpensHandedOver(t *testing.T) {
	ctx := context.Background()
	for _, times := range []int{1, 2} {
		for _, k := range []struct {
			name string
			end  func(s *sess, r *rig, o opened)
		}{
			{"closed", func(s *sess, _ *rig, o opened) {
				if st, _ := s.one(o.fh, proto.OpClose, closeOp(o.sid)); st != proto.OK {
					s.t.Errorf("CLOSE: %v", st)
				}
			}},
			{"read and closed", func(s *sess, _ *rig, o opened) {
				if st, d := s.one(o.fh, proto.OpRead, readOp(o.sid, 0, 100)); st != proto.OK || !d.Bool() || d.String(100) != "hello" {
					s.t.Errorf("READ: %v", st)
				}
				if st, _ := s.one(o.fh, proto.OpClose, closeOp(o.sid)); st != proto.OK {
					s.t.Errorf("CLOSE: %v", st)
				}
			}},
			{"refused a new open and closed", func(s *sess, _ *rig, o opened) {
				if _, st := s.tryOpen(o.fh, openHow{owner: "reader", access: proto.ShareAccessRead, claim: proto.ClaimFH}); st != proto.ErrStale {
					s.t.Errorf("OPEN: got %v, want STALE", st)
				}
				if st, _ := s.one(o.fh, proto.OpClose, closeOp(o.sid)); st != proto.OK {
					s.t.Errorf("CLOSE: %v", st)
				}
			}},
			{"its client is gone", func(s *sess, r *rig, _ opened) {
				r.advance(time.Hour)
				r.p.Tick(ctx, r.p.cfg.Now())
			}},
			{"its client says that it has nothing", func(s *sess, _ *rig, _ opened) {
				s.compound(func(e *xdr.Encoder) { e.Uint32(uint32(proto.OpDestroySession)); e.FixedOpaque(s.id[:]) }).is(proto.OK)
				s.compound(func(e *xdr.Encoder) { e.Uint32(uint32(proto.OpDestroyClientid)); e.Uint64(s.clientID) }).is(proto.OK)
			}},
		} {
			for _, when := range []string{"before", "quiet", "taken over", "after"} {
				t.Run(fmt.Sprintf("%s/%d times/removed when %s", k.name, times, when), func(t *testing.T) {
					w := newWorld(t)
					s := w.r.newSession("a")
					root := s.root()
					made := s.mustOpen(root, openHow{create: true, name: "f", owner: "writer"})
					if st, _ := s.one(made.fh, proto.OpWrite, writeOp(made.sid, 0, proto.FileSync, []byte("hello"))); st != proto.OK {
						t.Fatal(st)
					}
					o := s.mustOpen(root, openHow{name: "f", owner: "reader", access: proto.ShareAccessRead})
					if st, _ := s.one(made.fh, proto.OpClose, closeOp(made.sid)); st != proto.OK {
						t.Fatal(st)
					}
					remove := func(now string) {
						t.Helper()
						if now == when {
							w.remove("f")
						}
					}
					remove("before")
					for n := range times {
						if n == times-1 {
							w.handover(remove, s)
						} else {
							w.handover(nil, s)
						}
					}
					remove("after")
					k.end(s, w.r, o)
					w.gone(o.fh)
				})
			}
		}
	}
}

// TestHandoverFails: clients go on at a front-end that has told another one of their opens,
// and serves them still.
func TestHandoverFails(t *testing.T) {
	w := newWorld(t)
	s := w.r.newSession("a")
	root := s.root()
	o := s.mustOpen(root, openHow{create: true, name: "f"})
	r := s.mustOpen(root, openHow{name: "f", owner: "reader", access: proto.ShareAccessRead})
	if err := w.r.p.Quiesce(context.Background()); err != nil {
		t.Fatal(err)
	}
	if parts := w.r.p.Opens(); len(parts) != 1 {
		t.Errorf("%d parts", len(parts))
	}
	w.r.p.Resume()
	for _, sid := range []state.Stateid{r.sid, o.sid} {
		if st, _ := s.one(o.fh, proto.OpClose, closeOp(sid)); st != proto.OK {
			t.Error(st)
		}
	}
	w.remove("f")
	w.gone(o.fh)
}

// TestOpensHandedOver40: with NFSv4.0, too, and the owner's requests count on.
func TestOpensHandedOver40(t *testing.T) {
	w := newWorld(t)
	a := w.r.dial()
	id := a.client40("a", 1, "0.0.0.0.0.0")
	fh, sid := a.opened40(id, "o", "f", proto.ShareAccessRead, 0)
	w.handover(nil)
	w.remove("f")
	b := w.r.dial()
	b.do40(putfh(fh), readOp(sid, 0, 10)).is(proto.OK)
	b.do40(putfh(fh), close40(3, sid)).is(proto.OK)
	w.gone(fh)
}
