package member

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/slow"
	"github.com/hawserfs/hawser/internal/wait"
)

// A node tests the speed of its link while its small probes of all other nodes are late, and while
// the link counts as slow. The voters of group 0 then test theirs too, for comparison.

const (
	// testMessages is the number of full-size messages that a test sends each way. They take 250 ms at 2 Mbit/s.
	testMessages = 6
	// linkTestTimeout bounds each step of a test.
	linkTestTimeout = 2 * time.Second
	// linkTestPause separates two tests, so that they leave most of a slow link to real work.
	linkTestPause    = 3 * time.Second
	linkTestLifetime = linkTestPause + 3*linkTestTimeout
)

// A linkTest is the result of the latest tests.
type linkTest struct {
	slow.Sample
	at time.Time
}

// testableLocked returns the nodes with which the link can be tested, in order.
func (lm *linkMonitor) testableLocked() []cluster.NodeID {
	return lm.peersLocked(func(p *probedPeer) bool { return p.path.Known() && !p.broken() })
}

// doubtSpeedLocked starts a test if one is needed. voters are those of group 0.
func (lm *linkMonitor) doubtSpeedLocked(voters []cluster.NodeID) {
	w, peers := lm.monitor.speed, lm.testableLocked()
	prompt := slices.ContainsFunc(peers, func(id cluster.NodeID) bool { return !lm.peers[id].path.Doubtful() })
	w.doubtLink.Store(len(peers) > 1 && !prompt)
	if w.report().TestLinks || w.view().Speeds.TestLinks && slices.Contains(voters, lm.cfg.Self) {
		lm.testNow.Notify()
	}
}

// speedLoop runs the tests until the node stops. The other nodes take turns, and the better of two
// results counts, so that a slow node does not make this one look slow.
func (lm *linkMonitor) speedLoop() {
	var previous linkTest
	for turn := 0; ; turn++ {
		select {
		case <-lm.testNow:
		case <-lm.ctx.Done():
			return
		}
		if sample, ok := lm.testSpeed(turn); ok {
			result := linkTest{sample, time.Now()}
			best := result
			if time.Since(previous.at) < linkTestLifetime && previous.Time < best.Time {
				best.Sample = previous.Sample
			}
			lm.monitor.speed.link.Store(&best)
			previous = result
		}
		if !wait.Sleep(lm.ctx, linkTestPause) {
			return
		}
	}
}

// testSpeed tests the link with the node whose turn it is, and returns the result of the slower direction.
func (lm *linkMonitor) testSpeed(turn int) (worst slow.Sample, ok bool) {
	id, path, ok := lm.nextToTest(turn)
	if !ok {
		return worst, false
	}
	ctx, cancel := context.WithTimeout(lm.ctx, linkTestTimeout)
	defer cancel()
	probe, err := lm.cfg.Peer.DialProbe(ctx, lm.addrOf(id))
	if err != nil {
		return worst, false // the small probes judge a node that cannot be called
	}
	defer probe.Close()
	machine := lm.monitor.speed.machine
	for _, exchange := range []func(context.Context) error{probe.SendFullSize, probe.ReceiveFullSize} {
		traffic, began := machine.Traffic(), time.Now()
		if !lm.exchangeAtOnce(exchange) {
			return worst, false
		}
		if s := path.Tested(time.Since(began), machine.Traffic()-traffic); s.Time >= worst.Time {
			worst = s
		}
	}
	return worst, true
}

// nextToTest prefers the nodes that are not known to be slow themselves.
func (lm *linkMonitor) nextToTest(turn int) (cluster.NodeID, slow.Path, bool) {
	speeds := lm.monitor.speed.view().Speeds
	lm.mu.Lock()
	defer lm.mu.Unlock()
	peers := lm.testableLocked()
	if fast := slices.DeleteFunc(slices.Clone(peers), speeds.slowNode); len(fast) > 0 {
		peers = fast
	}
	if len(peers) == 0 {
		return "", slow.Path{}, false
	}
	id := peers[turn%len(peers)]
	return id, lm.peers[id].path, true
}

// exchangeAtOnce reports whether all messages of one direction have arrived or have run out of time.
func (lm *linkMonitor) exchangeAtOnce(exchange func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(lm.ctx, linkTestTimeout)
	defer cancel()
	errs := make([]error, testMessages)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = exchange(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...) == nil || errors.Is(ctx.Err(), context.DeadlineExceeded)
}
