package monitor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A Finding is one result of the checks of `hawser doctor`.
type Finding struct {
	Check    string `json:"check"`
	Severity string `json:"severity"`
	Message  string `json:"message"`
	Remedy   string `json:"remedy,omitempty"`
}

// The timeout exceeds the sum of those after which the checks abandon their steps.
var probeMethod = newMethod("probe", (*Monitor).localProbe).withTimeout(time.Minute)

// localProbe runs one probe at a time, because two would distort each other's latencies.
func (m *Monitor) localProbe(struct{}) ([]Finding, error) {
	busy := m.probing.Swap(true)
	if busy {
		return nil, errors.New("another command is probing the node: try again")
	}
	defer m.probing.Store(false)
	return m.cfg.Probe(), nil
}

// Probe makes a node measure its disks and its paths to the other nodes.
func (m *Monitor) Probe(ctx context.Context, name string) ([]Finding, error) {
	nodes := m.nodes()
	i := slices.IndexFunc(nodes, func(n Node) bool { return string(n.ID) == name })
	if i < 0 {
		return nil, cluster.ENOENT.Errorf("there is no node %q: `hawser status` lists them", name)
	}
	return probeMethod.call(ctx, m, nodes[i], struct{}{})
}
