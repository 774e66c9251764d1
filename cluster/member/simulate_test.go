package member

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// testNetwork connects test nodes. Outside simulate it is nil, which means TCP.
var testNetwork peer.Network

// simulate runs a test on an in-memory network in virtual time. The clock advances only
// when every goroutine waits, so the load of the machine cannot expire a timeout, and
// a sleep returns only after all work that was due is done. The test must not be parallel.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	testNetwork = new(memnet.Network)
	defer func() { testNetwork = nil }()
	bubble.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // lets the timers of stopped nodes expire
		test(t)
	})
}

// phase replaces t.Run, which synctest forbids.
func phase(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	t.Log("phase:", name)
	f(t)
}

// simulated adapts a test for t.Run.
func simulated(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { simulate(t, test) }
}
