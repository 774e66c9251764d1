package lin

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
)

// The tests advance by counts of answered operations. A busy machine makes them take longer, but
// they inject the same faults and check at least the same number of operations.

// A workload is a group of clients that share a history.
type workload struct {
	name     string
	step     int64 // how many answered operations each call of crew.advance waits for
	rec      *Recorder
	answered atomic.Int64
}

// A crew runs the clients of several workloads.
type crew struct {
	t         *testing.T
	workloads []*workload
	clients   sync.WaitGroup
	stop      chan struct{}
}

func newCrew(t *testing.T) *crew { return &crew{t: t, stop: make(chan struct{})} }

func (c *crew) addWorkload(name string, step int64) *workload {
	w := &workload{name: name, step: step, rec: NewRecorder()}
	c.workloads = append(c.workloads, w)
	return w
}

// start runs a client, which must return when stop is closed.
func (c *crew) start(client func(stop <-chan struct{})) {
	c.clients.Go(func() { client(c.stop) })
}

// advance waits until each workload has completed another step. It fails the test only if a
// workload gets no answer at all for testtier.Guard.
func (c *crew) advance() {
	var goals []int64
	for _, w := range c.workloads {
		goals = append(goals, w.answered.Load()+w.step)
	}
	for i, w := range c.workloads {
		for seen := w.answered.Load(); seen < goals[i] && !c.t.Failed(); seen = w.answered.Load() {
			moved := func() bool { return w.answered.Load() > seen || c.t.Failed() }
			if !testtier.Within(testtier.Guard, moved) {
				c.t.Errorf("the clients that work on %s hang after %d operations", w.name, seen)
			}
		}
	}
}

// finish lets each workload complete a last step, and stops the clients.
func (c *crew) finish() {
	c.advance()
	close(c.stop)
	c.clients.Wait()
	for _, w := range c.workloads {
		c.t.Logf("%s: %d operations were answered", w.name, w.answered.Load())
	}
}

// endure injects a fixed number of faults, and then stops the clients. Each workload completes a
// step before each fault and after the last fault. inject must end its fault before it returns.
func (c *crew) endure(rng *rand.Rand, inject func(rng *rand.Rand, longest time.Duration)) {
	for round := 0; round < testtier.Pick(3, 6) && !c.t.Failed(); round++ {
		c.advance()
		pause(rng, 100*time.Millisecond, time.Second) // the last victim may or may not have recovered
		longest := 2 * time.Second
		if round%4 == 3 {
			longest = 8 * time.Second // long enough for a node to be fenced
		}
		inject(rng, longest)
	}
	time.Sleep(2 * time.Second) // lets the clients of the last victim take part again
	c.finish()
}

// pause sleeps for a random time.
func pause(rng *rand.Rand, from, to time.Duration) {
	time.Sleep(from + time.Duration(rng.Int64N(int64(to-from))))
}

// eachPart calls play once, and again until the duration in HAWSER_LIN has passed. A long run is
// checked in such parts. The models start from an empty state, so each part needs its own files.
func eachPart(t *testing.T, play func(part uint64)) {
	end := time.Now()
	if text := os.Getenv("HAWSER_LIN"); text != "" {
		length, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}
		end = end.Add(length)
	}
	for part := uint64(0); !t.Failed(); part++ {
		play(part)
		if time.Now().After(end) {
			return
		}
	}
}

// chooseSeed returns the seed of the clients and the faults.
func chooseSeed(t *testing.T) uint64 {
	text := os.Getenv("HAWSER_LIN_SEED")
	if text == "" {
		return testtier.Seed(t)
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return seed
}

// A patience decides when a client abandons a call, whose outcome is then unknown. It doubles
// with each abandoned call, because many unknown outcomes make a history too hard to check.
type patience struct{ doublings int }

var callTimeouts = wait.Backoff{First: 2 * time.Second, Max: testtier.Guard / 4}

// limit returns the context of a call. The caller must call end when the call has returned.
func (p *patience) limit() (ctx context.Context, end func()) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), callTimeouts.Delay(p.doublings))
	return ctx, func() {
		if ctx.Err() != nil {
			p.doublings++
		} else if time.Since(began) < callTimeouts.First/4 {
			p.doublings = max(p.doublings-1, 0)
		}
		cancel()
	}
}
