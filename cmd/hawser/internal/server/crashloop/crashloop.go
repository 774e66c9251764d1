// Package crashloop finds out from a node's saved events whether its server keeps crashing.
//
// A server records one event when it has started, and another when it begins to stop. A start that
// follows a start is thus evidence of a crash, whatever ended the process or the machine. Planned
// restarts leave no such evidence. Events are not synced, so a power cut can hide a crash.
package crashloop

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/internal/event"
)

// The messages of the two events. Earlier releases have saved them too, so they never change.
const (
	Started  = "hawser started"
	Stopping = "hawser is stopping"
)

// A server keeps crashing if it has started after leastCrashes crashes in a row within window, and has
// not yet run for steadyAfter.
const (
	leastCrashes = 3
	window       = 3 * time.Minute
	steadyAfter  = 45 * time.Second
)

// A History holds the crashes that have led to the start of this process.
type History struct {
	crashes int
	started time.Time
}

// Read returns the history of the node self, which is starting now. log must have its saved events.
func Read(log *eventlog.Log, self cluster.NodeID) History {
	h := History{started: time.Now()}
	restarted := h.started // the start that followed the event in question
	for _, e := range slices.Backward(log.Query(eventlog.Query{Kinds: []event.Kind{event.Node}, Limit: eventlog.Keep}).Events) {
		if e.Node != self {
			continue
		}
		if e.Message == Stopping || h.started.Sub(restarted).Abs() > window {
			break
		}
		if e.Message == Started {
			h.crashes++
			restarted = e.Time
		}
	}
	return h
}

// Crashes returns the number of recent crashes if the server keeps crashing, and otherwise 0.
func (h History) Crashes() int {
	if h.crashes < leastCrashes || time.Since(h.started) >= steadyAfter {
		return 0
	}
	return h.crashes
}
