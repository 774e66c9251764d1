package fsm

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
)

// decisiveLead is the lead at which a node becomes the main sender.
const decisiveLead = 2000

// A senderTally finds the node whose writers send more than two thirds of the commands, if there
// is one. It follows one candidate, whose lead grows by one with each of its own commands and
// shrinks by two with any other. The main sender keeps that title until its lead is gone.
//
// The tally is not part of the replicated state, and starts again with the process.
type senderTally struct {
	// Only the apply goroutine uses these fields.
	candidate cluster.NodeID
	lead      int

	main atomic.Pointer[cluster.NodeID] // the candidate, or nil
}

// count records a command of a writer on node.
func (t *senderTally) count(node cluster.NodeID) {
	switch {
	case node == t.candidate:
		t.lead = min(t.lead+1, decisiveLead)
	case t.lead > 2:
		t.lead -= 2
	default:
		t.candidate, t.lead = node, 1
		t.main.Store(nil)
	}
	if t.lead == decisiveLead && t.main.Load() == nil {
		t.main.Store(new(t.candidate))
	}
}

// MainSender returns the node that has sent most of the recent commands, or "" if none has.
// Replicas can disagree, so it must not influence a command.
func (m *Machine) MainSender() cluster.NodeID {
	if node := m.senders.main.Load(); node != nil {
		return *node
	}
	return ""
}
