package timekeeper

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/leaseclock"
)

// askTimeout bounds the wait for a Reading, and so its error.
const askTimeout = time.Second

// A Reading is a node's answer to the question for its times.
type Reading struct {
	Node    cluster.NodeID `json:"node"`
	Machine cluster.Time   `json:"machine"`
	// These are 0 while they rest on nothing but the machine's clock.
	Now       cluster.Time `json:"now,omitempty"`
	Confirmed cluster.Time `json:"confirmed,omitempty"`
}

// Read returns the Reading of this node, whose name is self.
func (c *Clock) Read(self cluster.NodeID) Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := Reading{Node: self, Machine: c.machine()}
	if c.settled {
		r.Now = timeAt(c.now)
	}
	if c.known {
		r.Confirmed = timeAt(c.confirmed)
	}
	return r
}

// Settled reports whether Now has the support of other clocks, if the cluster has any.
func (c *Clock) Settled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settled
}

// Peers says whose clocks a node compares its own with. The zero value is for a node that is not a member.
type Peers struct {
	Self          cluster.NodeID
	Nodes, Voters []cluster.NodeID // of group 0; both may include Self
	Ask           func(context.Context, cluster.NodeID) (Reading, error)
}

// Compare asks for the other clocks, and moves the times accordingly. A voter asks all nodes and
// any other node asks the voters, so the traffic is linear in the number of nodes.
func (c *Clock) Compare(ctx context.Context, p Peers) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	asked, votes := p.Voters, 0
	if slices.Contains(p.Voters, p.Self) {
		asked, votes = p.Nodes, 1
	}
	samples := make([]sample, len(asked))
	var wg sync.WaitGroup
	for i, id := range asked {
		if id != p.Self {
			wg.Go(func() { samples[i] = c.sample(ctx, p, id) })
		}
	}
	wg.Wait()
	samples = slices.DeleteFunc(samples, func(s sample) bool { return s.node == "" })
	for _, s := range samples {
		if slices.Contains(p.Voters, s.node) {
			votes++
		}
	}
	c.update(round{samples: samples, quorum: votes > len(p.Voters)/2})
}

// Accept is Compare, after which the majority's time is confirmed without a wait.
func (c *Clock) Accept(ctx context.Context, p Peers) error {
	c.Compare(ctx, p)
	return c.accept()
}

// A sample is a Reading as offsets from this node's monotonic clock.
type sample struct {
	node                    cluster.NodeID
	machine, now, confirmed offset
	hasNow, hasConfirmed    bool
}

// sample reads another node's times. It returns the zero value if that node does not answer in time.
func (c *Clock) sample(ctx context.Context, p Peers, id cluster.NodeID) sample {
	sent := leaseclock.Now()
	r, err := p.Ask(ctx, id)
	received := leaseclock.Now()
	if err != nil || r.Node != id || received-sent > askTimeout {
		return sample{}
	}
	// The reading was made at some moment of the call. Take the one at which the clocks differ least.
	read := min(max(time.Duration(r.Machine)-offsetOf(c.machine()), sent), received)
	return sample{
		node: id, machine: time.Duration(r.Machine) - read,
		now: time.Duration(r.Now) - read, hasNow: r.Now != 0,
		confirmed: time.Duration(r.Confirmed) - received, hasConfirmed: r.Confirmed != 0,
	}
}
