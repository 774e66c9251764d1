package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// HostFacts are what `hawser doctor` compares between nodes, and what `hawser qualify` reports of each.
type HostFacts struct {
	Version   string `json:"version"`
	MTU       int    `json:"mtu"`        // of the peer address's interface; 0: unknown
	OpenFiles uint64 `json:"open_files"` // the server's limit
	CPUs      int    `json:"cpus,omitempty"`
	Memory    uint64 `json:"memory_bytes,omitempty"`
	Kernel    string `json:"kernel,omitempty"` // its release and architecture
	// Settings are those that must be equal on all nodes that report them.
	Settings map[string]string `json:"settings"`
}

// A Host is one node's facts, or the reason why they are missing.
type Host struct {
	Node  cluster.NodeID `json:"node"`
	Error string         `json:"error,omitempty"`
	HostFacts
	// ClockOffset is how far the node's clock is ahead, to within half of RoundTrip.
	ClockOffset time.Duration `json:"clock_offset_ns"`
	RoundTrip   time.Duration `json:"round_trip_ns"`
}

type hostReply struct {
	Facts HostFacts `json:"facts"`
	Now   time.Time `json:"now"`
}

var hostMethod = newMethod("host", (*Monitor).localHost)

func (m *Monitor) localHost(struct{}) (hostReply, error) {
	return hostReply{m.cfg.Host(), time.Now()}, nil
}

// Hosts returns all nodes, sorted by name.
func (m *Monitor) Hosts(ctx context.Context) []Host { return m.HostsOf(ctx, m.nodes()) }

// HostsOf returns some nodes, in their order.
func (m *Monitor) HostsOf(ctx context.Context, nodes []Node) []Host {
	hosts := make([]Host, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			start := time.Now()
			r, err := hostMethod.call(ctx, m, node, struct{}{})
			if err != nil {
				hosts[i] = Host{Node: node.ID, Error: err.Error()}
				return
			}
			rtt := time.Since(start)
			hosts[i] = Host{Node: node.ID, HostFacts: r.Facts, ClockOffset: r.Now.Sub(start.Add(rtt / 2)), RoundTrip: rtt}
		})
	}
	wg.Wait()
	return hosts
}
