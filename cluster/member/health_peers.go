package member

import (
	"log/slog"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/problem"
)

// reportLifetime is how long a node's last health report stays valid.
const reportLifetime = 5 * time.Second

// nodeHealth is a node's own view of its health, in heartbeats and in replies to them.
type nodeHealth struct {
	// Sick is the reason why the node cannot append, apply or serve; empty if it can.
	Sick string `json:"sick,omitempty"`
	// CatchingUp holds, by group, why the node does not vote until it has caught up.
	CatchingUp map[cluster.GroupID]string `json:"catching_up,omitempty"`
	// Space is set while the node is short of space under Config.Dir.
	Space *spaceReport `json:"space,omitempty"`
	// Shared has the problems of Node.ShareProblems.
	Shared problem.List `json:"shared_problems,omitempty"`
	// MoveStalls says why the moves of the volumes that the node leads are waiting.
	MoveStalls map[cluster.VolumeID]*moveStall `json:"move_stalls,omitempty"`
}

// peerHealth holds the latest health report of each other node.
type peerHealth struct {
	log *slog.Logger

	mu      sync.Mutex
	reports map[cluster.NodeID]healthReport
}

type healthReport struct {
	nodeHealth
	at time.Time
}

// record stores a node's health and logs when it falls sick or recovers.
func (p *peerHealth) record(now time.Time, id cluster.NodeID, h nodeHealth) {
	p.mu.Lock()
	old, cause := p.reports[id].Sick, h.Sick
	p.reports[id] = healthReport{h, now}
	p.mu.Unlock()
	switch {
	case old == "" && cause != "":
		p.log.Warn("another node is sick", "peer", id, "reason", cause)
	case old != "" && cause == "":
		p.log.Info("another node has recovered", "peer", id)
	}
}

// get returns a node's health. known is false if it has not reported recently.
func (p *peerHealth) get(now time.Time, id cluster.NodeID) (h nodeHealth, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, ok := p.reports[id]
	if !ok || now.Sub(r.at) > reportLifetime {
		return nodeHealth{}, false
	}
	return r.nodeHealth, true
}
