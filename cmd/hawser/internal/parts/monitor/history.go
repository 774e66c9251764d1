package monitor

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/wait"
)

const historyStep = 10 * time.Second

// History is each node's last hour. It has no points for the time in which a node was not running.
type History struct {
	Step    time.Duration `json:"step_ns"`
	Nodes   []NodeHistory `json:"nodes"`
	Missing []Missing     `json:"missing"`
}

// A NodeHistory has a node's points, oldest first.
type NodeHistory struct {
	Node   cluster.NodeID `json:"node"`
	Points []Point        `json:"points"`
}

// A Point covers the step that ends at Time, which is a multiple of the step on every node.
type Point struct {
	Time time.Time `json:"time"`
	Rates
}

// History returns the points after since.
func (m *Monitor) History(ctx context.Context, since time.Time) History {
	answers, missing := historyMethod.gather(ctx, m, m.nodes(), since)
	h := History{Step: historyStep, Nodes: []NodeHistory{}, Missing: missing}
	for _, a := range answers {
		h.Nodes = append(h.Nodes, NodeHistory{a.node.ID, a.reply})
	}
	return h
}

func (m *Monitor) localHistory(since time.Time) ([]Point, error) {
	if !m.cfg.Activity {
		return nil, errActivityOff
	}
	return slices.DeleteFunc(m.Points(), func(p Point) bool { return !p.Time.After(since) }), nil
}

// Points returns this node's points, oldest first.
func (m *Monitor) Points() []Point {
	m.history.mu.RLock()
	defer m.history.mu.RUnlock()
	return append([]Point{}, m.history.points...)
}

// RestorePoints adds the points of an earlier process that belong to the last hour.
func (m *Monitor) RestorePoints(earlier []Point) {
	h := &m.history
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	end := now
	if len(h.points) > 0 {
		end = h.points[0].Time
	}
	earlier = slices.DeleteFunc(slices.Clone(earlier), func(p Point) bool { return now.Sub(p.Time) >= time.Hour || !p.Time.Before(end) })
	h.points = append(earlier, h.points...)
}

type history struct {
	mu         sync.RWMutex  // also keeps the Recorder's last window from changing
	lastWindow time.Duration // its actual length
	step       activity.Stats
	stepLength time.Duration
	points     []Point
	queues     queueWindows
}

// sample ends a window at each multiple of its length, so that the nodes' windows coincide.
func (m *Monitor) sample(ctx context.Context) {
	for start := time.Now(); wait.Sleep(ctx, start.Round(activity.Window).Add(activity.Window).Sub(start)); {
		end := time.Now()
		m.endWindow(start, end)
		start = end
	}
}

func (m *Monitor) endWindow(start, end time.Time) {
	queues := m.cfg.Queues()
	h := &m.history
	h.mu.Lock()
	defer h.mu.Unlock()
	h.queues.end(m.cfg.Self, queues)
	m.Recorder.Rotate()
	last := m.Recorder.Summary().Last
	h.lastWindow = end.Sub(start)
	h.step.Merge(&last)
	h.stepLength += h.lastWindow
	stepOf := func(t time.Time) time.Time { return t.Round(activity.Window).Truncate(historyStep).UTC() }
	if at := stepOf(end); !at.Equal(stepOf(start)) {
		h.points = slices.DeleteFunc(h.points, func(p Point) bool {
			return at.Sub(p.Time) >= time.Hour || !p.Time.Before(at) // the clock can step back
		})
		h.points = append(h.points, Point{at, ratesOf(&h.step, h.stepLength)})
		h.step, h.stepLength = activity.Stats{}, 0
	}
}
