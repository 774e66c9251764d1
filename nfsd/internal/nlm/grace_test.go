package nlm

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/portmap"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// TestGrace checks that a lock without a record can be reclaimed only during a grace period, and
// that no new lock or share is granted meanwhile.
func TestGrace(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.reclaim = true
		r.a.do(procLock, denied)
		r.grace.Store(true)
		r.b.do(procLock, retryLater)
		r.b.do(procTest, retryLater)
		r.b.expect(r.b.share(procShare, 1, 2), retryLater)
		r.a.do(procLock, granted)
		r.c.reclaim = true
		r.c.do(procLock, denied)
		r.grace.Store(false)
		r.a.holds(wholeFile)
		r.b.do(procTest, denied)
	})
}

// TestMissedGrace checks that a host which has missed a grace period can reclaim only what it still has in the next.
func TestMissedGrace(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.grace.Store(true)
		r.missed.Store(true)
		r.a.reclaim = true
		r.a.do(procLock, denied)
		r.a.expect(r.a.share(procShare, 1, 2), denied)
		r.grace.Store(false)
		r.a.reclaim = false
		r.a.do(procLock, granted)
		r.grace.Store(true)
		r.a.reclaim = true
		r.a.do(procLock, granted)
	})
}

// TestMissedGraceWithNote checks that a host which has missed a grace period can reclaim exactly what
// the latest recovery has dropped, and only during the grace period.
func TestMissedGraceWithNote(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.offset, r.a.length, r.a.shared = 1, 2, true
		r.a.do(procLock, granted)
		r.dropLocks()
		r.missed.Store(true)
		for _, r.a.offset = range []uint64{0, 2} {
			r.a.do(procLock, denied)
		}
		r.a.offset, r.a.shared = 1, false
		r.a.do(procLock, denied)
		r.a.shared = true
		r.grace.Store(false)
		r.a.do(procLock, denied)
		r.grace.Store(true)
		r.a.do(procLock, granted)
	})
}

// dropLocks drops the locks of the file as a recovery does, and begins a grace period in which all hosts reclaim.
func (r *rig) dropLocks() {
	for {
		l, _ := r.fs.TestLock(r.root(), r.file, vfs.Lock{End: math.MaxUint64, Exclusive: true})
		if l == nil {
			break
		}
		r.ok(r.fs.PutState(r.root(), r.file, l.Note()))
		r.ok(r.fs.Unlock(r.root(), r.file, *l))
	}
	r.grace.Store(true)
	r.a.reclaim, r.b.reclaim, r.c.reclaim = true, true, true
}

// TestReclaimWithoutNoteYields lets the host a reclaim a range for which b has the note. b must get
// both of its ranges, whether a comes before, between or after them.
func TestReclaimWithoutNoteYields(t *testing.T) {
	for name, order := range map[string]string{"before": "a12", "between": "1a2", "after": "12a"} {
		t.Run(name, func(t *testing.T) {
			rigTest(t, func(r *rig) {
				lockByte := func(offset uint64) {
					r.b.offset, r.b.length = offset, 1
					r.b.do(procLock, granted)
				}
				lockByte(0)
				lockByte(5)
				r.dropLocks()
				r.a.offset, r.a.length = 5, 1
				answer := granted
				for _, step := range order {
					switch step {
					case 'a':
						r.a.do(procLock, answer)
					case '1':
						lockByte(0)
					case '2':
						lockByte(5)
						answer = denied
					}
				}
				r.a.do(procLock, denied)
				r.a.holds("")
				r.b.holds("w0:0 w5:5")
			})
		})
	}
}

// TestReclaimAfterMissedGrant recovers a replica that has missed an unlock by b and a grant to a. The host a must get
// its lock back in spite of b's note, and keep it against c, which has no note either.
func TestReclaimAfterMissedGrant(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.b.do(procLock, granted)
		r.dropLocks()
		r.a.do(procLock, granted)
		r.c.do(procLock, denied)
		r.a.holds(wholeFile)
	})
}

// TestNoteDisplacesOnlyDoubtfulLocks gives the host a a note for one range, and lets it reclaim another as well.
// The host b, which has reclaimed that range with a note of its own, must keep it.
func TestNoteDisplacesOnlyDoubtfulLocks(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.length, r.b.offset = 1, 5
		r.a.do(procLock, granted)
		r.b.do(procLock, granted)
		r.dropLocks()
		r.b.do(procLock, granted)
		r.a.offset = 5
		r.a.do(procLock, denied)
		r.b.holds("w5:-1")
	})
}

// TestNoteCoversOnlyItsRange gives the host a a note for its first byte, and b one for the rest. If a reclaims the whole
// file first, b must get its part, and a must keep the first byte. A shared note must not displace a shared lock.
func TestNoteCoversOnlyItsRange(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.length, r.b.offset = 1, 1
		r.a.do(procLock, granted)
		r.b.do(procLock, granted)
		r.dropLocks()
		r.a.length = 0
		r.a.do(procLock, granted)
		r.b.do(procLock, granted)
		r.a.holds("w0:0")
		r.b.holds("w1:-1")
	})
	rigTest(t, func(r *rig) {
		r.a.shared, r.b.shared = true, true
		r.a.do(procLock, granted)
		r.b.do(procLock, granted)
		r.dropLocks()
		r.b.do(procLock, granted)
		r.a.shared = false
		r.a.do(procLock, denied)
	})
}

// TestReclaimAfterLossOfPermission makes a locked file read-only, and drops its lock as
// a recovery does. The holder must get the lock back, but the same reclaim by another host must be refused.
func TestReclaimAfterLossOfPermission(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		r.dropLocks()
		r.export("*(ro,no_root_squash)")
		r.b.do(procLock, readOnly)
		r.a.do(procLock, granted)
		r.a.do(procLock, granted)
	})
}

// TestOnlyReclaimPassesRefusal takes the permissions of a locked file from its holder. A reclaim must pass that
// refusal, but a new request must not. The reclaim must not pass exports that refuse its host, or that are undecided.
func TestOnlyReclaimPassesRefusal(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		r.export("*(ro,no_root_squash)")
		r.a.do(procLock, readOnly)

		r.dropLocks()
		r.export("*(rw,no_root_squash,xprtsec=tls)")
		r.a.do(procLock, failed)
		r.export("host(rw,no_root_squash)", "*(ro,no_root_squash)")
		r.a.do(procLock, retryLater)
		r.a.holds("")

		r.export("*(rw,root_squash)")
		r.b.do(procLock, failed)
		r.a.do(procLock, granted)
	})
}

var mountedAddr, clientAddr = netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("198.51.100.1")

// TestAdmitClaim checks that a claim must wait while its host cannot be listed, because that host would not be told
// of the next recovery, and what a reclaim may be granted.
func TestAdmitClaim(t *testing.T) {
	monitored := func(grace, missed bool, err error) *shared.Identity {
		return &shared.Identity{
			Grace: func() bool { return grace },
			Monitor: func(_ context.Context, server, client netip.Addr) (bool, error) {
				if server != mountedAddr || client != clientAddr {
					t.Errorf("listed the client %v of the server %v", client, server)
				}
				return missed, err
			},
		}
	}
	for name, x := range map[string]struct {
		cfg               *shared.Identity
		reclaim, onlyHeld bool
		err               error
	}{
		"a claim outside a grace period":   {cfg: monitored(false, false, nil)},
		"a reclaim outside a grace period": {cfg: monitored(false, false, nil), reclaim: true, onlyHeld: true},
		"the host cannot be listed":        {cfg: monitored(false, false, cluster.EIO), err: cluster.EAGAIN},
		"a reclaim in time":                {cfg: monitored(true, false, nil), reclaim: true},
		"a reclaim after a missed period":  {cfg: monitored(true, true, nil), reclaim: true, onlyHeld: true},
		"a claim after a missed period":    {cfg: monitored(false, true, nil)},
	} {
		r := &request{Server: &Server{cfg: x.cfg}}
		r.reclaim, r.server, r.Addr = x.reclaim, mountedAddr, clientAddr
		if onlyHeld, err := r.admitClaim(); onlyHeld != x.onlyHeld || !errors.Is(err, x.err) {
			t.Errorf("%s: got %v, %v, want %v, %v", name, onlyHeld, err, x.onlyHeld, x.err)
		}
	}
}

// startMonitor serves a client's status monitor on the loopback. It sends the name and the state of each notice to a channel.
func startMonitor(t *testing.T, notices chan<- string) netip.AddrPort {
	serve := func(call *oncrpc.Call, _ *xdr.Encoder) oncrpc.AcceptStat {
		if call.Procedure != smNotify {
			return oncrpc.ProcUnavail
		}
		notices <- fmt.Sprint(call.Args.String(maxNetobj), " ", call.Args.Uint32())
		return oncrpc.Success
	}
	server := oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{
		{Number: nsmProgram, MinVersion: nsmVersion, MaxVersion: nsmVersion, Handler: oncrpc.HandlerFunc(serve)},
	}})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	t.Cleanup(func() {
		server.Close()
		<-served
	})
	return netip.MustParseAddrPort(listener.Addr().String())
}

// TestNotifyRestart checks that a client's status monitor gets one notice from the address that the client has mounted,
// over TCP only if UDP fails. The notice names that address and an odd state, and no connection stays open.
func TestNotifyRestart(t *testing.T) {
	for works, tried := range map[string][]string{"udp": {"udp"}, "tcp": {"udp", "tcp"}, "neither": {"udp", "tcp"}} {
		notices := make(chan string, 2)
		monitor := startMonitor(t, notices)
		var networks []string
		var conn *portmap.Client
		dial := func(ctx context.Context, network string, local, host netip.Addr, prog, vers uint32) (_ *portmap.Client, err error) {
			networks = append(networks, network)
			if network != works || local != mountedAddr || host != clientAddr {
				return nil, net.ErrClosed
			}
			conn, err = portmap.DialPort(ctx, "tcp", monitor.Addr(), monitor, prog, vers)
			return conn, err
		}
		err := notifyRestart(t.Context(), dial, mountedAddr, clientAddr, 1<<30+21)
		reached := works != "neither"
		if (err == nil) != reached || (len(notices) == 1) != reached || !slices.Equal(networks, tried) {
			t.Fatalf("%s works: got %v and %d notices after trying %v", works, err, len(notices), networks)
		}
		if !reached {
			continue
		}
		if got := <-notices; got != "192.0.2.1 43" {
			t.Errorf("%s works: got the notice %q", works, got)
		}
		if err := conn.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("%s works: the connection was still open", works)
		}
	}
}
