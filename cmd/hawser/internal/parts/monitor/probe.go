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

func (m *Monitor) localProbe(struct{}) ([]Finding, error) {
	return m.probeAlone(func() ([]Finding, error) { return m.cfg.Probe(), nil })
}

// probeAlone runs one probe or measurement at a time, because two would distort each other's figures.
func (m *Monitor) probeAlone[R any](probe func() (R, error)) (zero R, _ error) {
	busy := m.probing.Swap(true)
	if busy {
		return zero, errors.New("another command is probing the node: try again")
	}
	defer m.probing.Store(false)
	return probe()
}

// Probe makes a node measure its disks and its paths to the other nodes.
func (m *Monitor) Probe(ctx context.Context, name string) ([]Finding, error) {
	node, err := m.findNode(cluster.NodeID(name))
	if err != nil {
		return nil, err
	}
	return probeMethod.call(ctx, m, node, struct{}{})
}

func (m *Monitor) findNode(id cluster.NodeID) (Node, error) {
	nodes := m.nodes()
	i := slices.IndexFunc(nodes, func(n Node) bool { return n.ID == id })
	if i < 0 {
		return Node{}, cluster.ENOENT.Errorf("there is no node %q: `hawser status` lists them", id)
	}
	return nodes[i], nil
}
