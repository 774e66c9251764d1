package group

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/readlease"
	"github.com/hawserfs/hawser/internal/wait"
)

// gateTerm is the term of the leader whose gate these tests use.
const gateTerm = 3

// newTestGate returns a gate whose clock starts now, and the text of its log.
func newTestGate() (*leaseGate, *bytes.Buffer) {
	start, log := time.Now(), new(bytes.Buffer)
	now := func() time.Duration { return time.Since(start) }
	return &leaseGate{now: now, log: slog.New(slog.NewTextHandler(log, nil)), acked: wait.NewSignal()}, log
}

// grantAt asks the gate of a leader whose log ends at last for a lease.
func grantAt(g *leaseGate, holder cluster.NodeID, last uint64) bool {
	_, ok := g.grant(holder, gateTerm, func() (uint64, bool) { return last, true })
	return ok
}

func acknowledgeUpTo(g *leaseGate, holder raft.ServerID, index uint64) {
	g.acknowledge(holder, &raft.AppendEntriesRequest{Term: gateTerm, PrevLogEntry: index})
}

// TestGateOpensWithoutDelay holds back an entry for a lease that is 30 ms old. The entry must pass at the moment at which
// the holder acknowledges it or the lease expires, and the wait must appear in the statistics.
func TestGateOpensWithoutDelay(t *testing.T) {
	const age, reply = 30 * time.Millisecond, 20 * time.Millisecond
	for acknowledged, want := range map[uint64]time.Duration{12: reply, 11: readlease.Duration - age} {
		synctest.Test(t, func(t *testing.T) {
			gate, log := newTestGate()
			grantAt(gate, "a", 10)
			time.Sleep(age)
			time.AfterFunc(reply, func() { acknowledgeUpTo(gate, "a", acknowledged) })
			gate.wait(12)
			reads := LeasedReads{g: &Group{gate: gate}}
			waited, counted := gate.now()-age, reads.Stats().Delay
			if waited != want || counted != want || log.Len() > 0 {
				t.Errorf("up to %d: waited %v, counted %v and logged %q; want %v and no message", acknowledged, waited, counted, log, want)
			}
		})
	}
}

// TestOpenGateCountsNoDelay checks that an entry which no lease holds back adds nothing to the delay, although time passes.
func TestOpenGateCountsNoDelay(t *testing.T) {
	gate, _ := newTestGate()
	var now time.Duration
	gate.now = func() time.Duration {
		now += time.Millisecond
		return now
	}
	gate.wait(12)
	if gate.delayed.Load() != 0 {
		t.Errorf("got a delay of %d ns", gate.delayed.Load())
	}
}

// TestGateSuspendsSlowestHolder lets two holders delay entries. The holder that never replies must lose its lease, with one
// message in the log. The holder that replies soon must keep getting leases.
func TestGateSuspendsSlowestHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate, log := newTestGate()
		for last := range uint64(10) {
			if !grantAt(gate, "quick", last) {
				t.Fatal("the holder that replies is suspended")
			}
			grantAt(gate, "silent", last)
			time.AfterFunc(time.Millisecond, func() { acknowledgeUpTo(gate, "quick", last+1) })
			gate.wait(last + 1)
		}
		if grantAt(gate, "silent", 10) || strings.Count(log.String(), "holder=silent") != 1 {
			t.Errorf("the silent holder is not suspended once; the log has %q", log)
		}
	})
}

// TestGateOfFormerLeaderGrantsNothing checks that a member which no longer leads neither grants nor records a lease.
func TestGateOfFormerLeaderGrantsNothing(t *testing.T) {
	gate, _ := newTestGate()
	_, ok := gate.grant("a", gateTerm, func() (uint64, bool) { return 10, false })
	if ok || gate.limit(12) != 12 {
		t.Errorf("got granted %v and the limit %d", ok, gate.limit(12))
	}
}
