package oncrpc

import (
	"hash/crc32"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/internal/runqueue"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// burst serves a program, and sends it 3,000 calls at once on 30 connections. Each call has the
// given procedure. It returns when all have been sent.
func burst(t *testing.T, procedure uint32, handle func(*Call)) (addr string) {
	program := Program{Number: testProg, MinVersion: 1, MaxVersion: 1, Handler: HandlerFunc(func(call *Call, _ *xdr.Encoder) AcceptStat {
		handle(call)
		return Success
	})}
	srv := NewServer(Config{Programs: []Program{program}})
	ln, err := listenLocal()
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = srv.Serve(ln) })
	t.Cleanup(func() {
		srv.Close()
		wg.Wait()
	})
	addr = ln.Addr().String()
	var conns []net.Conn
	for range burstConns {
		conns = append(conns, dialRaw(t, addr))
	}
	for _, nc := range conns {
		sendCalls(t, nc, procedure, burstCalls/burstConns)
	}
	return addr
}

const burstCalls, burstConns = 3000, 30

// sendCalls sends n calls without arguments in one write.
func sendCalls(t *testing.T, nc net.Conn, procedure uint32, n int) {
	var e xdr.Encoder
	e.Init(nil)
	for xid := range uint32(n) {
		for _, word := range []uint32{lastFrag | 40, xid, 0, 2, testProg, 1, procedure, 0, 0, 0, 0} {
			e.Uint32(word)
		}
	}
	if _, err := nc.Write(e.Buffer()); err != nil {
		t.Fatal(err)
	}
}

// TestBurstLeavesRoomForHeartbeats sends thousands of calls that compute. A heartbeat waits behind
// the runnable goroutines, so their number must stay near the limit of the gate.
func TestBurstLeavesRoomForHeartbeats(t *testing.T) {
	// With two processors, the kernel can suspend one that holds a mutex. The other then admits calls
	// that wait for the mutex, so they are not runnable, and resume together.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	// Goroutines that wait for the garbage collector are not runnable, and resume together.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	data := make([]byte, 128<<10)
	var computing, recorded, served atomic.Int32
	seen := make([]int32, burstCalls) // by each call, at its start
	burst(t, procNull, func(*Call) {
		n := computing.Add(1)
		for range 4 { // like a write, it computes in several steps
			crc32.ChecksumIEEE(data)
			runtime.Gosched()
		}
		computing.Add(-1)
		seen[recorded.Add(1)-1] = n
		served.Add(1)
	})
	testtier.Eventually(t, "not all calls are served", func() bool { return served.Load() == burstCalls })
	most := int(slices.Max(seen))
	t.Logf("at most %d calls were runnable", most)
	if limit := 4 * runqueue.Limit(); most > limit {
		t.Errorf("%d calls were runnable at once, want at most %d", most, limit)
	}
}

// TestWaitingCallsKeepNobodyOut has thousands of calls wait, as for a lock. All must start, and so
// must the later call that releases them.
func TestWaitingCallsKeepNobodyOut(t *testing.T) {
	released := make(chan struct{})
	var waiting, finished atomic.Int32
	addr := burst(t, procWait, func(call *Call) {
		if call.Procedure != procWait {
			close(released)
			return
		}
		waiting.Add(1)
		select {
		case <-released:
			finished.Add(1)
		case <-call.Context().Done():
		}
	})
	testtier.Eventually(t, "not all calls start", func() bool { return waiting.Load() == burstCalls })
	sendCalls(t, dialRaw(t, addr), procNull, 1)
	testtier.Eventually(t, "the calls are not released", func() bool { return finished.Load() == burstCalls })
}
