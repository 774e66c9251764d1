package nlm

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

var v4Lock = vfs.Lock{Owner: vfs.LockOwner{4}, Client: cluster.MakeClientID(3, 1, 1), End: math.MaxUint64, Exclusive: true}

func TestRanges(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.offset, r.a.length = 10, 5
		r.a.do(procLock, granted)
		r.a.do(procTest, granted)
		if d := r.b.do(procTest, denied); !d.Bool() || d.Uint32() != 7 || len(d.Opaque(8)) != 0 || d.Uint64() != 10 || d.Uint64() != 5 {
			r.t.Error("TEST does not describe the conflicting lock")
		}
		r.b.do(procNMLock, denied)
		r.b.offset = 15
		r.b.do(procLock, granted)
		r.b.length = math.MaxUint64 - 1
		r.b.do(procLock, tooBig)
		r.a.offset, r.a.length = 12, 1
		r.a.do(procUnlock, granted)
		r.a.holds("w10:11 w13:14")
	})
}

func TestOwnersAreDistinct(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		otherHost, otherServer, user := r.host("a", 9, 1), r.host("a", 1, 2), r.host("a", 1, 1)
		user.addr = netip.AddrPortFrom(user.addr.Addr(), 5000)
		for _, h := range []*host{otherHost, otherServer, user} {
			h.do(procUnlock, granted)
			h.do(procNMLock, denied)
		}
	})
}

func TestNFSv4Holders(t *testing.T) {
	rigTest(t, func(r *rig) {
		delegation := vfs.State{Other: vfs.StateID{1}, Kind: vfs.StateDelegation, Client: v4Lock.Client, Access: 3, Deny: 3}
		r.ok(r.fs.PutState(r.root(), r.file, delegation))
		r.a.do(procTest, retryLater)
		time.AfterFunc(300*time.Millisecond, func() { // the holder sends its local lock and returns the delegation
			_, err := r.fs.Lock(r.root(), r.file, v4Lock)
			r.ok(errors.Join(err, r.fs.DropState(r.root(), r.file, delegation.Other, true)))
		})
		r.a.do(procNMLock, denied)
		r.lapsed = v4Lock.Client
		r.a.do(procLock, granted)
	})
}

func TestTurnsAcrossFailover(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		r.c.do(procLock, blocked)
		r.b.do(procLock, blocked)
		r.failover(1)
		r.failover(2)
		time.Sleep(10 * time.Minute) // these clients do not poll
		turns := []*host{r.a, r.c, r.b, r.a, r.c}
		for i, h := range turns[:4] {
			h.do(procUnlock, granted)
			turns[i+1].wasGranted()
			h.do(procLock, blocked)
		}
	})
}

func TestYieldsToNFSv4Waiter(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		w := lockwait.Waiter{Server: lockwait.Server{Identity: 3, Protocol: lockwait.NFS4}, File: lockwait.File(r.file), Exclusive: true}
		r.waiters.Queue(w.Server, nil).Wait(r.t.Context(), w)
		r.a.do(procUnlock, granted)
		r.a.do(procLock, blocked)
		r.a.holds("")
		settle() // the other waiter misses its turn
		r.a.wasGranted()
	})
}

// Each case starts with b waiting for a's lock.
func TestGrant(t *testing.T) {
	for name, test := range map[string]func(r *rig, a, b *host){
		"refused": func(_ *rig, a, b *host) {
			b.waiting.Store(false)
			a.do(procUnlock, granted)
			b.holds("")
		},
		"client down": func(_ *rig, a, b *host) {
			b.down.Store(true)
			a.do(procUnlock, granted)
			settle()
			b.holds("")
			b.down.Store(false)
			settle()
			b.wasGranted()
		},
		"offer lost in failover": func(r *rig, a, b *host) {
			b.deaf.Store(true)
			a.do(procUnlock, granted)
			b.deaf.Store(false)
			r.failover(2)
			b.wasGranted()
		},
		"answer lost": func(_ *rig, a, b *host) {
			b.mute.Store(true)
			a.do(procUnlock, granted)
			b.mute.Store(false)
			settle()
			b.wasGranted()
		},
		"answer lost in failover": func(r *rig, a, b *host) {
			b.mute.Store(true)
			a.do(procUnlock, granted)
			b.mute.Store(false)
			r.failover(2)
			b.wasGranted()
		},
		"cancelled before": func(r *rig, a, b *host) {
			r.failover(2)
			b.expect(b.request(procCancel), granted)
			a.do(procUnlock, granted)
			b.holds("")
		},
		"cancelled during": func(_ *rig, a, b *host) {
			b.deaf.Store(true)
			a.do(procUnlock, granted)
			b.do(procCancel, denied)
			b.do(procUnlock, granted)
			settle()
			b.holds("")
		},
		"cancel overtakes poll": func(_ *rig, a, b *host) {
			poll := b.request(procLock)
			b.do(procCancel, granted)
			a.do(procUnlock, granted)
			b.expect(poll, retryLater)
			b.holds("")
			b.do(procLock, granted)
		},
		"waiter rebooted": func(r *rig, a, b *host) {
			next := r.host("b", 2, 1)
			next.state += 2
			next.announce(nsmProgram, nsmVersion, smNotify)
			a.do(procUnlock, granted)
			b.holds("")
		},
	} {
		t.Run(name, func(t *testing.T) {
			rigTest(t, func(r *rig) {
				r.a.do(procLock, granted)
				r.b.do(procLock, blocked)
				test(r, r.a, r.b)
				if n := r.waiters.Len(); n != 0 {
					r.t.Errorf("%d waiters remain", n)
				}
			})
		})
	}
}

func TestRefusedUpgradeKeepsEarlierLocks(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.shared, r.b.shared, r.b.offset, r.b.length = true, true, 10, 10
		r.a.do(procLock, granted)
		r.b.do(procLock, granted)
		r.b.shared, r.b.offset, r.b.length = false, 0, 0
		r.b.expect(r.b.request(procLock), blocked)
		r.a.do(procUnlock, granted)
		r.b.holds("r10:19")
	})
}

func TestSharedGrantIsNotTakenForUpgrade(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		r.b.shared, r.c.shared = true, true
		r.b.do(procLock, blocked)
		r.c.do(procLock, blocked)
		r.c.shared = false // its CANCEL was lost
		r.c.do(procLock, blocked)
		r.b.mute.Store(true)
		r.a.do(procUnlock, granted)
		r.b.holds("r0:-1")
		r.b.waiting.Store(true) // its request for an upgrade is in flight
		r.failover(2)
		settle()
		for _, h := range []*host{r.b, r.c} {
			if !h.waiting.Load() {
				r.t.Errorf("%s believes that it has an exclusive lock", h.name)
			}
		}
	})
}

func TestDuplicates(t *testing.T) {
	rigTest(t, func(r *rig) {
		lock, unlock := r.a.request(procLock), r.a.request(procUnlock)
		for _, call := range [][]byte{lock, unlock, lock} {
			r.a.expect(call, granted)
		}
		r.a.holds("")
		lock = r.a.request(procLock)
		r.a.expect(lock, granted)
		r.a.expect(unlock, granted)
		r.a.holds(wholeFile)
		r.b.do(procLock, blocked)
		r.failover(1)
		r.a.expect(lock, granted)
	})
}

func TestAsynchronous(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		r.b.waiting.Store(true)
		for _, proc := range []uint32{procTestMsg, procLockMsg, procCancelMsg, procUnlockMsg, procLockMsg} {
			if r.b.deliver(r.b.request(proc)) != nil {
				r.t.Errorf("procedure %d got a reply", proc)
			}
		}
		if want := []string{"11 cookie 1", "12 cookie 3", "13 cookie 0", "14 cookie 0", "12 cookie 3"}; !slices.Equal(r.b.results, want) {
			r.t.Errorf("got results %q, want %q", r.b.results, want)
		}
		r.a.do(procUnlock, granted)
		r.b.wasGranted()
	})
}

func TestRebootNotification(t *testing.T) {
	for name, c := range map[string]struct {
		from, name string
		state      uint32
		remains    string
	}{
		"rebooted":          {"127.0.0.1:800", "a", 5, ""},
		"qualified name":    {"127.0.0.1:800", "A.example", 5, ""},
		"same boot":         {"127.0.0.1:800", "a", 3, wholeFile},
		"earlier boot":      {"127.0.0.1:800", "a", 1, wholeFile},
		"other address":     {"127.0.0.2:800", "a", 5, wholeFile},
		"other name":        {"127.0.0.1:800", "b", 5, wholeFile},
		"unprivileged port": {"127.0.0.1:8000", "a", 5, wholeFile},
	} {
		t.Run(name, func(t *testing.T) {
			rigTest(t, func(r *rig) {
				r.a.do(procLock, granted)
				h := &host{rig: r, name: c.name, addr: netip.MustParseAddrPort(c.from), identity: 2, state: c.state}
				h.announce(nsmProgram, nsmVersion, smNotify)
				r.a.holds(c.remains)
			})
		})
	}
}

func TestNewerStateNumber(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		r.a.state, r.a.length = 5, 1
		r.a.do(procLock, granted)
		r.a.holds("w0:0")
	})
}

func TestShares(t *testing.T) {
	const read, write = vfs.ShareRead, vfs.ShareWrite
	rigTest(t, func(r *rig) {
		a, b := r.a, r.b
		a.expect(a.share(procShare, read|write, write), granted)
		a.do(procLock, granted) // its state number is no reboot
		r.ok(r.fs.Denied(r.root(), r.file, vfs.StateID{}, vfs.AccessModify))
		if err := r.fs.PutState(r.root(), r.file, vfs.State{Client: v4Lock.Client, Access: write}); !errors.Is(err, cluster.ESHARE) {
			r.t.Errorf("NFSv4 open for writing: got %v, want ESHARE", err)
		}
		r.host("a", 2, 1).announce(program, version, procFreeAll)
		b.expect(b.share(procShare, write, 0), denied)
		a.announce(program, version, procFreeAll)
		a.holds("")
		b.expect(b.share(procShare, write, read), granted)
		a.expect(a.share(procShare, read, 0), denied)
		b.expect(b.share(procUnshare, 0, 0), granted)
		a.expect(a.share(procShare, read, 0), granted)
	})
}

func TestExports(t *testing.T) {
	rigTest(t, func(r *rig) {
		for rule, want := range map[string]status{
			"127.0.0.2(rw,no_root_squash)":     staleHandle,
			"*(ro,no_root_squash)":             readOnly,
			"*(rw,root_squash)":                failed,
			"*(sec=krb5,rw,no_root_squash)":    failed,
			"*(rw,no_root_squash,xprtsec=tls)": failed,
		} {
			r.export("*(rw,no_root_squash)")
			r.a.do(procLock, granted)
			r.export(rule)
			r.a.do(procUnlock, granted)
			r.a.do(procLock, want)
			r.a.expect(r.a.share(procShare, vfs.ShareWrite, 0), want)
			r.a.holds("")
		}
	})
}

func TestInsecureLocks(t *testing.T) {
	rigTest(t, func(r *rig) {
		const exempt = "*(sec=krb5,rw,no_root_squash,insecure_locks)"
		r.export(exempt)
		r.b.addr = netip.AddrPortFrom(r.b.addr.Addr(), firstUnprivilegedPort)
		r.b.do(procLock, failed)
		for rule, want := range map[string]status{
			exempt: granted,
			"*(xprtsec=mtls,rw,no_root_squash,no_auth_nlm)":             granted,
			"*(sec=krb5,rw,no_root_squash)":                             failed,
			"*(sec=krb5,rw,root_squash,insecure_locks)":                 failed,
			"*(sec=krb5p,ro,no_root_squash,sec=krb5,rw,insecure_locks)": readOnly,
			"127.0.0.2(sec=krb5,rw,no_root_squash,insecure_locks)":      staleHandle,
		} {
			r.export(rule)
			r.a.do(procLock, want)
		}
	})
}

func TestHostLimit(t *testing.T) {
	rigTest(t, func(r *rig) {
		do := func(h *host, proc uint32, offset, length uint64, want status) {
			r.t.Helper()
			h.offset, h.length = offset, length
			h.do(proc, want)
		}
		r.limit = 2
		r.failover(2)
		do(r.b, procLock, 10, 5, granted)
		do(r.b, procLock, 20, 5, granted)
		do(r.b, procLock, 30, 5, noLocks)
		r.failover(2)
		do(r.b, procLock, 20, 5, granted)
		do(r.b, procUnlock, 22, 1, noLocks)
		r.b.expect(r.b.share(procShare, vfs.ShareRead, 0), noLocks)
		do(r.c, procLock, 40, 5, granted)
		do(r.b, procUnlock, 20, 5, granted)
		do(r.b, procLock, 30, 5, granted)
		r.b.holds("w10:14 w30:34")
	})
}

func TestMeter(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		r.b.do(procTest, denied)
		var got string
		r.meter.Each(func(name string, took meter.Snapshot, failed uint64) { got += fmt.Sprintln(name, took.Count(), failed) })
		if want := "NLM_TEST 1 1\nNLM_LOCK 1 0\n"; got != want {
			r.t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestTruncatedCalls(t *testing.T) {
	rigTest(t, func(r *rig) {
		call := r.a.request(procLock)
		for n := len(r.a.marshal(program, version, procLock, nil)); n < len(call); n++ {
			var refusal *oncrpc.CallError
			if _, _, err := oncrpc.ParseReply(r.a.deliver(call[:n])); !errors.As(err, &refusal) {
				r.t.Fatalf("%d of %d bytes: got %v, want an RPC error", n, len(call), err)
			}
		}
		r.a.holds("")
	})
}

// No call from b may affect a's lock.
func FuzzCall(f *testing.F) {
	b := newRig(f).b
	for proc := range uint32(procFreeAll + 1) {
		f.Add(b.request(proc))
	}
	f.Add(b.share(procShare, 1, 1))
	f.Add(b.marshal(nsmProgram, nsmVersion, smNotify, func(e *xdr.Encoder) { e.String("a"); e.Uint32(9) }))
	f.Fuzz(func(t *testing.T, call []byte) {
		r := newRig(t)
		r.a.expect(r.a.request(procLock), granted)
		r.b.deliver(call)
		r.c.expect(r.c.request(procTest), denied)
	})
}

func FuzzCallback(f *testing.F) {
	seed := claim{server: netip.IPv6Loopback(), fileHandle: "f", ownerHandle: "o", length: 2, async: true}
	seed.Addr, seed.Name = seed.server, "a"
	f.Add(seed.callback())
	f.Fuzz(func(t *testing.T, callback string) {
		if c, ok := parseCallback(callback); ok {
			if again, _ := parseCallback(c.callback()); again != c {
				t.Errorf("got %+v, want %+v", again, c)
			}
		}
	})
}

// TestDeadlock lets two hosts upgrade their shared locks. The second request must be refused, unless the first was cancelled.
func TestDeadlock(t *testing.T) {
	rigTest(t, func(r *rig) {
		for _, h := range []*host{r.a, r.b} {
			h.shared = true
			h.do(procLock, granted)
			h.shared = false
		}
		r.b.do(procLock, blocked)
		r.b.do(procCancel, granted)
		r.a.do(procLock, blocked)
		r.b.do(procLock, deadlock)
		r.b.do(procUnlock, granted)
		r.a.wasGranted()
	})
}

// TestSilentHostLeavesRoomForResults floods a host that does not answer with results. Another host must still be called.
func TestSilentHostLeavesRoomForResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent, other := Route{Host: netip.MustParseAddr("127.0.0.2")}, Route{Host: netip.MustParseAddr("127.0.0.3")}
		errDialed := errors.New("dialed")
		c := newCallbacks(func(ctx context.Context, r Route) (Conn, error) {
			if r == silent {
				<-ctx.Done()
			}
			return nil, errDialed
		})
		for range maxSending {
			go func() { _ = c.send(t.Context(), silent, procNull, nil) }() // it ends with the test
		}
		synctest.Wait()
		if err := c.send(t.Context(), other, procNull, nil); !errors.Is(err, errDialed) {
			t.Errorf("got %v, want the dialer's error", err)
		}
	})
}
