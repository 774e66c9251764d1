package nfs4

import (
	"bytes"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/totals"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// TestTotalsJoinClients lets two clients take turns under each total. Together they must take as long as one would.
func TestTotalsJoinClients(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		write := writeOp(state.Anonymous, 0, proto.FileSync, make([]byte, 10<<10))
		for _, option := range []string{"total_bandwidth=100KiB", "total_user_bandwidth=100KiB", "total_ops=10", "total_user_ops=10"} {
			x.export("/main *(rw," + option + ")")
			start := time.Now()
			for range 20 {
				x.a.want(proto.OK, x.unscoped("/main/f"), write)
				x.b.want(proto.OK, x.unscoped("/main/f"), readOp(state.Anonymous, 0, 10<<10))
			}
			if got := time.Since(start); (got - 4*time.Second).Abs() > 400*time.Millisecond {
				t.Errorf("%s: the requests took %v, want 4s", option, got)
			}
		}
	})
}

// TestCrowdedTotalAsksForRetry sends a minute's worth of requests at once. Those that would wait too long must get
// DELAY after a pause, the others must keep to the rate, and another user must still be served promptly.
func TestCrowdedTotalAsksForRetry(t *testing.T) {
	write := writeOp(state.Anonymous, 0, proto.FileSync, make([]byte, 64<<10))
	for _, option := range []string{"total_bandwidth=64KiB", "total_ops=1"} {
		bubble.Run(t, option, func(t *testing.T) {
			x := newExportTree(t)
			x.export("/main *(rw,insecure," + option + ")")
			w, start := newRig(t, x.configure).dial(), time.Now()
			var calls []*oncrpc.Pending
			for range 60 {
				calls = append(calls, w.call40(0, x.unscoped("/main/f"), write))
				synctest.Wait()
			}
			w.cred = user(8)
			w.wait(w.call40(0, x.unscoped("/main/f"), write)).is(proto.OK)
			if got := time.Since(start); got > 4*time.Second {
				t.Errorf("another user waited for %v", got)
			}
			w.wait(calls[59]).is(proto.ErrDelay)
			if got := time.Since(start); got != totals.RefusalDelay {
				t.Errorf("the refusal took %v", got)
			}
			served := 0
			for _, call := range calls[:59] {
				if w.wait(call).status == proto.OK {
					served++
				}
			}
			if got := time.Since(start); served < 10 || served > 20 || got < time.Duration(served-1)*time.Second {
				t.Errorf("%d requests were served in %v", served, got)
			}
		})
	}
}

// TestLimitedClientKeepsLease delays a reply for longer than the lease. A conflict must not end the lease
// meanwhile, but must do so if the client stays silent after the reply.
func TestLimitedClientKeepsLease(t *testing.T) {
	for _, option := range []string{"total_bandwidth=64KiB", "max_bandwidth=64KiB"} {
		bubble.Run(t, option, func(t *testing.T) {
			x := newExportTree(t)
			x.export("/main *(rw,insecure," + option + ")")
			r := newRig(t, x.configure)
			s := r.newSession("a")
			write := writeOp(state.Anonymous, 0, proto.FileSync, make([]byte, 900<<10))
			s.do(x.unscoped("/main/f"), write).is(proto.OK)
			delayed := s.start(x.unscoped("/main/f"), write)
			expires := func(after time.Duration) bool {
				time.Sleep(after)
				r.advance(after)
				return r.p.state.ExpireClient(s.clientID, cluster.Time(r.clock.Load())) != nil
			}
			if expires(12 * time.Second) {
				t.Fatal("the lease has ended while the reply was delayed")
			}
			s.wait(delayed).is(proto.OK)
			if !expires(time.Minute) {
				t.Error("the lease of a silent client does not end")
			}
		})
	}
}

// TestCopyKeepsToTotals copies a file that is large enough for an asynchronous copy to another volume. A total of
// either export must slow it down. In any case its bytes must count for the user, as read and as written.
func TestCopyKeepsToTotals(t *testing.T) {
	const size = minOffload
	for _, c := range []struct {
		name, src, dst string
		want           time.Duration
	}{
		{"source", "total_bandwidth=2MiB", "rw", 4 * time.Second},
		{"destination", "rw", "total_user_bandwidth=2MiB", 4 * time.Second},
		{"limit of a client", "max_bandwidth=2MiB", "rw", 0},
	} {
		bubble.Run(t, c.name, func(t *testing.T) {
			x := newExportTree(t)
			r := newRig(t, x.configure)
			r.runCopies()
			nfs := r.mounted(client.Options{Callbacks: true})
			src, dst := file(t, nfs, "main", "src"), file(t, nfs, "other", "dst")
			data := fill(t, src, 0, size)
			x.export("/main *(rw,insecure,no_root_squash,"+c.src+")", "/other *(rw,insecure,no_root_squash,"+c.dst+")")
			start, before := time.Now(), r.p.cfg.Exports.BusiestUsers(1)[0].Bytes
			for at := uint64(0); at < size; {
				got, err := dst.CopyRange(soon(t), at, src, at, size-at, false)
				if err != nil || got.Count > 1<<20 {
					t.Fatalf("%+v, %v", got, err)
				}
				at += got.Count
				if got.Copy != nil {
					break
				}
			}
			synctest.Wait()
			if got := time.Since(start); (got - c.want).Abs() > c.want/10 {
				t.Errorf("the copy took %v, want %v", got, c.want)
			}
			if got := r.p.cfg.Exports.BusiestUsers(1)[0].Bytes - before; got != 2*size {
				t.Errorf("the copy counts as %d bytes", got)
			}
			if !bytes.Equal(content1(t, dst), data) {
				t.Error("the copy differs")
			}
		})
	}
}

// TestTotalsAtDataServer reads and writes through a layout. The data server must keep to the total of the file's export.
func TestTotalsAtDataServer(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		l := x.layout(x.file.sid, proto.LayoutIOModeRW)
		x.export("/main/p/a *(rw,no_root_squash,pnfs,total_bandwidth=100KiB)")
		start := time.Now()
		for range 20 {
			x.direct(proto.OK, l, writeOp(x.file.sid, 0, proto.FileSync, make([]byte, 10<<10)))
			x.direct(proto.OK, l, readOp(x.file.sid, 0, 10<<10))
		}
		if got := time.Since(start); (got - 4*time.Second).Abs() > 400*time.Millisecond {
			t.Errorf("the requests took %v, want 4s", got)
		}
	})
}

// crowd has other clients of root fill the queues of the first export's totals for 30 s. It needs a rate of one
// request and 64 KiB a second.
func crowd(t *testing.T, r *rig) {
	limiter := r.p.cfg.Exports.Client(netip.MustParseAddr("192.0.2.1")).Access().Grants[0].Limiter
	var waiting sync.WaitGroup
	t.Cleanup(waiting.Wait)
	for range 30 {
		if pause := limiter.Charge(0, 1, 64<<10); pause.NeedsTotals() {
			waiting.Go(func() { pause.AwaitTotals(t.Context()) })
		}
	}
	synctest.Wait()
}

// TestCrowdedTotalAcceptsRetransmission repeats a change after a failover, at a front-end whose total is crowded. It
// must get its first result, because after DELAY the client would make the change again. A new change must get DELAY,
// except that NFSv4.0 executes the mkdir.
func TestCrowdedTotalAcceptsRetransmission(t *testing.T) {
	for name, c := range map[string]struct {
		option string
		change op
	}{
		"mkdir": {"total_ops=1", mkdirOp("d")},
		"write": {"total_bandwidth=64KiB", writeOp(state.Anonymous, 0, proto.FileSync, []byte("x"))},
	} {
		t.Run(name, func(t *testing.T) {
			exportTest(t, func(t *testing.T, x *exportRig) {
				x.export("/main *(rw,no_root_squash," + c.option + ")")
				ops := []op{x.unscoped(map[string]string{"mkdir": "/main", "write": "/main/f"}[name]), c.change}
				x.a.want(proto.OK, ops...)
				x.failover()
				crowd(t, x.r)
				x.xid--
				x.a.s.seq[0]--
				x.a.want(proto.OK, ops...)
				crowd(t, x.r)
				want := proto.ErrDelay
				if x.minor == 0 && name == "mkdir" {
					want = proto.ErrExist
				}
				x.b.request(ops...).is(want)
			})
		})
	}
}

// TestCrowdedTotalAcceptsRepeatedCopy repeats a COPY to another volume after a failover, at a front-end whose total
// is crowded. It must succeed without overwriting what was written after its first execution.
func TestCrowdedTotalAcceptsRepeatedCopy(t *testing.T) {
	for _, option := range []string{"total_ops=1", "total_bandwidth=64KiB"} {
		bubble.Run(t, option, func(t *testing.T) {
			x := &exportRig{exportTree: newExportTree(t), minor: 2}
			x.world = newWorldWith(t, x.configure, x.configure)
			x.a, x.b = x.client(1, 700), x.client(2, 700)
			x.export("/main *(rw,no_root_squash,"+option+")", "/other *(rw,no_root_squash)")
			src, dst := x.unscoped("/main/f"), x.unscoped("/other/f")
			x.a.want(proto.OK, src, writeOp(state.Anonymous, 0, proto.FileSync, []byte("old")))
			ops := []op{src, simple(proto.OpSavefh), dst, pairOp(proto.OpCopy, state.Anonymous, state.Anonymous)}
			x.a.want(proto.OK, ops...)
			x.b.want(proto.OK, dst, writeOp(state.Anonymous, 0, proto.FileSync, []byte("new")))
			x.failover()
			crowd(t, x.r)
			x.a.s.seq[0]--
			x.a.want(proto.OK, ops...)
			read := x.b.result(dst, readOp(state.Anonymous, 0, 3))
			read.Bool()
			if got := read.String(3); got != "new" {
				t.Errorf("the destination has %q", got)
			}
			crowd(t, x.r)
			x.a.request(ops...).is(proto.ErrDelay)
		})
	}
}

// TestCrowdedTotalAcceptsRelease sends a CLOSE behind SETATTR and GETATTR, as Linux sends its releases, while a total
// of operations is crowded. It must be accepted, although the same operations without it are not.
func TestCrowdedTotalAcceptsRelease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newExportTree(t)
		r := newRig(t, x.configure)
		s := r.newSession("a")
		f := s.mustOpen(s.root(), openHow{name: "f"})
		x.export("/main *(rw,insecure,no_root_squash,total_ops=1)")
		setMode := stateidOp(proto.OpSetattr, nil, f.sid, func(e *xdr.Encoder) {
			var mode bitmap
			mode.set(proto.AttrMode)
			encodeBitmap(e, mode)
			e.Opaque([]byte{0, 0, 1, 0})
		})
		crowd(t, r)
		s.wait(s.start(putfh(f.fh), setMode, getattr(proto.AttrSize))).is(proto.ErrDelay)
		s.seq[s.slot]-- // SEQUENCE has failed
		s.do(putfh(f.fh), setMode, getattr(proto.AttrSize), closeOp(f.sid)).is(proto.OK)
	})
}

// TestCrowdedTotalRefusesAtSequence sends a change with two handles while a total of operations is crowded. SEQUENCE must fail, because a signal
// interrupts Linux's wait after any later refusal. A repetition must count as a new request, and succeed once there is room.
func TestCrowdedTotalRefusesAtSequence(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := &exportRig{exportTree: newExportTree(t), minor: 2}
		x.world = newWorldWith(t, x.configure, x.configure)
		x.a = x.client(1, 700)
		x.export("/main *(rw,no_root_squash,total_ops=1)")
		ops := []op{x.unscoped("/main"), simple(proto.OpSavefh), x.unscoped("/main"), mkdirOp("d")}
		crowd(t, x.r)
		for range 2 {
			if st := x.a.request(ops...).next(proto.OpSequence); st != proto.ErrDelay {
				t.Fatalf("SEQUENCE has the status %v", st)
			}
			x.a.s.seq[0]--
		}
		time.Sleep(time.Minute)
		x.a.want(proto.OK, ops...)
	})
}

// TestCrowdedTotalDefersNFS40 sends more NFSv4.0 requests than the queue of a total accepts. Those that fit into half of the
// connection must not get DELAY, which a signal turns into EINTR, and must keep to the rate. Another user must be served meanwhile.
func TestCrowdedTotalDefersNFS40(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newExportTree(t)
		x.export("/main *(rw,insecure,total_ops=2)")
		w, start := newRig(t, x.configure).dial(), time.Now()
		var calls []*oncrpc.Pending
		for range 70 {
			calls = append(calls, w.call40(0, x.unscoped("/main/f"), getattr(proto.AttrSize)))
			synctest.Wait()
		}
		w.cred = user(8)
		w.wait(w.call40(0, x.unscoped("/main/f"), readOp(state.Anonymous, 0, 1))).is(proto.OK)
		w.wait(calls[69]).is(proto.ErrDelay)
		time.Sleep(20 * time.Second)
		for _, call := range calls[:60] {
			w.wait(call).is(proto.OK)
		}
		if got := time.Since(start); got < 29*time.Second || got >= oncrpc.MaxThrottle {
			t.Errorf("60 requests took %v", got)
		}
	})
}

// TestLimitedClientKeepsDelegation recalls a delegation while a total delays its holder, which needs further requests
// to return it. The delegation must outlast the lease time, but must be revoked once the holder is no longer delayed.
func TestLimitedClientKeepsDelegation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newExportTree(t)
		r, s, _, root, fh := delegRig(t, func(c *Config) {
			x.configure(c)
			c.Flavors = nil
		})
		sid := s.mustDelegate(root, "f", fh)
		other, _ := r.another("b")
		other.do(putfh(fh), writeOp(state.Anonymous, 0, proto.FileSync, []byte("x"))).is(proto.ErrDelay)
		x.export("/main *(rw,insecure,no_root_squash,total_ops=1)")
		crowd(t, r)
		s.do(putfh(fh), readOp(sid, 0, 1)).is(proto.ErrDelay)
		revokedAfter := func(d time.Duration) bool {
			r.advance(d)
			s.wait(s.start()).is(proto.OK) // renews the lease
			r.p.kick.Notify()
			synctest.Wait()
			return s.flags()&proto.Seq4StatusRecallableStateRevoked != 0
		}
		if revokedAfter(15 * time.Second) {
			t.Fatal("the delegation was revoked while its holder was delayed")
		}
		if !revokedAfter(time.Minute) {
			t.Error("the delegation is not revoked")
		}
	})
}

// A slowWriteFS takes a second for each write.
type slowWriteFS struct{ vfs.FS }

func (s slowWriteFS) Write(r *vfs.Request, f vfs.File, at uint64, p []byte) (vfs.Verifier, error) {
	time.Sleep(time.Second)
	return s.FS.Write(r, f, at, p)
}

// TestSlowBurstKeepsToTotal sends a minute's worth of writes, which all arrive before the first has been executed. Those
// that are accepted must keep to the rate, and so must not reach the longest wait. Later writes must be accepted again.
func TestSlowBurstKeepsToTotal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newExportTree(t)
		x.export("/main *(rw,insecure,total_bandwidth=64KiB)")
		w := newRig(t, func(c *Config) {
			x.configure(c)
			c.FS = slowWriteFS{x.mem}
		}).dial()
		write := writeOp(state.Anonymous, 0, proto.FileSync, make([]byte, 64<<10))
		for range 2 {
			start, served := time.Now(), 0
			var calls []*oncrpc.Pending
			for range 60 {
				calls = append(calls, w.call40(0, x.unscoped("/main/f"), write))
				synctest.Wait()
			}
			for _, call := range calls {
				if w.wait(call).status == proto.OK {
					served++
				}
			}
			if got := time.Since(start); served < 10 || got < time.Duration(served-1)*time.Second {
				t.Errorf("%d writes were served in %v", served, got)
			}
		}
	})
}
