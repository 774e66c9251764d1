package member

import (
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/stall"
)

// sharedProblems are problems of this node's other components that the health of every node reports.
type sharedProblems struct {
	source     atomic.Pointer[func() problem.List]
	unreported time.Duration // for the monitor's loop only
}

// ShareProblems makes the other nodes report the problems that list returns. list must not wait for a disk.
func (n *Node) ShareProblems(list func() problem.List) { n.monitor.shared.source.Store(&list) }

func (s *sharedProblems) list() problem.List {
	if source := s.source.Load(); source != nil {
		return (*source)()
	}
	return nil
}

// due is called in each round of the monitor. It reports whether the problems or the stalls of moves should be
// sent to the other nodes now. Their end needs no message, because a report expires.
func (s *sharedProblems) due(groups *groupSet) bool {
	s.unreported += stall.Interval
	if s.unreported < shortReportEvery {
		return false
	}
	s.unreported = 0
	return len(s.list()) > 0 || len(moveStalls(groups.Volumes())) > 0
}

// sharedProblems reports the problems that other nodes have shared.
func (d *diagnosis) sharedProblems() {
	for _, node := range d.r.Nodes() {
		if h, known := d.n.monitor.peers.get(time.Now(), node.ID); known && node.ID != d.s.Self {
			d.List = append(d.List, h.Shared...)
		}
	}
}
