package nlm

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"testing"
)

// withXID changes the XID of a call.
func withXID(call []byte, xid uint32) []byte {
	binary.BigEndian.PutUint32(call, xid)
	return call
}

// A killed process sends LOCK, CANCEL and UNLOCK at once.
func TestKilledProcessLeavesNoLock(t *testing.T) {
	const lock, cancel, unlock, failover = 'L', 'C', 'U', 'F'
	for _, order := range []string{"LCU", "LUC", "CLU", "CUL", "ULC", "UCL", "UL", "UFL", "CUFL", "LUFL", "LFUC"} {
		for _, contended := range []bool{false, true} {
			t.Run(fmt.Sprint(order, " contended=", contended), func(t *testing.T) {
				rigTest(t, func(r *rig) {
					if contended {
						r.a.do(procLock, granted)
					}
					calls := map[rune][]byte{}
					for i, kind := range []rune{lock, cancel, unlock} { // as a little-endian client counts
						calls[kind] = withXID(r.b.request(procLock+uint32(i)), bits.ReverseBytes32(0x12ff+uint32(i)))
					}
					r.b.deaf.Store(true)
					for _, kind := range order {
						if kind == failover {
							r.failover(2)
							continue
						}
						r.b.deliver(calls[kind])
						if kind == unlock {
							r.a.do(procUnlock, granted)
						}
					}
					settle()
					r.b.holds("")
				})
			})
		}
	}
}

// Processes that share a descriptor are one owner, which can lock again while a killed one unlocks.
func TestLateUnlockKeepsLaterLock(t *testing.T) {
	for name, c := range map[string]struct {
		ran, failover  bool
		offset, length uint64
		want           string
	}{
		"overtaken":                    {want: wholeFile},
		"overtaken in part":            {offset: 10, length: 10, want: "w10:19"},
		"overtaken, failover":          {failover: true, want: wholeFile},
		"retransmitted after failover": {ran: true, failover: true, offset: 10, length: 10, want: "w10:19"},
	} {
		t.Run(name, func(t *testing.T) {
			rigTest(t, func(r *rig) {
				r.b.do(procLock, granted)
				unlock := r.b.request(procUnlock)
				if c.ran {
					r.b.expect(unlock, granted)
				}
				r.b.offset, r.b.length = c.offset, c.length
				r.b.do(procLock, granted)
				if c.failover {
					r.failover(2)
				}
				r.b.expect(unlock, granted)
				r.b.holds(c.want)
			})
		})
	}
}

func TestLateReleaseKeepsLaterWaiter(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.do(procLock, granted)
		r.b.do(procLock, blocked)
		cancel, unlock := r.b.request(procCancel), r.b.request(procUnlock)
		r.b.do(procLock, blocked)
		r.b.expect(cancel, granted)
		r.b.expect(unlock, granted)
		r.a.do(procUnlock, granted)
		r.b.wasGranted()
	})
}

func TestClientThatCountsDown(t *testing.T) {
	rigTest(t, func(r *rig) {
		xid := uint32(1000)
		do := func(proc uint32, want status) {
			r.t.Helper()
			xid--
			r.b.expect(withXID(r.b.request(proc), xid), want)
		}
		for round := range 4 {
			if round == 1 { // until the direction is known
				do(procLock, retryLater)
				do(procLock, retryLater)
			}
			do(procLock, granted)
			r.b.holds(wholeFile)
			do(procUnlock, granted)
			r.b.holds("")
		}
	})
}
