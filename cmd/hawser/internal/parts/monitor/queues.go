package monitor

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A Direction says which way the data in a queue goes.
type Direction string

// The directions.
const (
	Reads  Direction = "read"
	Writes Direction = "write"
)

// A Queue names one of a node's queues. Kind and ID are the labels of its metrics.
type Queue struct {
	Direction Direction `json:"direction"`
	Kind      string    `json:"queue"`
	ID        string    `json:"id,omitempty"`
}

// Name returns the queue's name for people, such as "read store 3".
func (q Queue) Name() string {
	return strings.TrimSpace(string(q.Direction) + " " + q.Kind + " " + q.ID)
}

// A TopQueue is the row of a queue in which something has waited during the window. All figures
// but MeanWait describe the end of the window.
type TopQueue struct {
	Node cluster.NodeID `json:"node"`
	Queue
	Running  int           `json:"running"`
	Bytes    int64         `json:"running_bytes"`
	Waiting  int           `json:"waiting"`
	MeanWait time.Duration `json:"mean_wait_ns"`
	Oldest   time.Duration `json:"oldest_ns"`         // the longest wait that has not ended
	Busiest  *QueueUser    `json:"busiest,omitempty"` // nil if nobody waits, or the queue knows no users
}

// A QueueUser is the user with the most waiting work in a queue.
type QueueUser struct {
	UID     *uint32 `json:"uid"` // after squashing; nil for repair, scrubbing and jobs
	Waiting int     `json:"waiting"`
}

// queueWindows turns the counters of a node's queues into rows. history.mu guards it.
type queueWindows struct {
	before map[Queue]ioqueue.Stats // at the start of the current window
	last   []TopQueue
}

// end ends a window, given the figures of the node's queues.
func (w *queueWindows) end(node cluster.NodeID, now map[Queue]ioqueue.Stats) {
	w.last = nil
	for q, s := range now {
		before := w.before[q]
		if s.Admitted < before.Admitted || s.Waited < before.Waited { // the queue has been replaced
			before = ioqueue.Stats{}
		}
		waited := s.Waited - before.Waited
		if waited == 0 && s.Waiting == 0 {
			continue
		}
		w.last = append(w.last, TopQueue{
			Node: node, Queue: q, Running: s.Running, Bytes: s.Bytes, Waiting: s.Waiting,
			MeanWait: waited / time.Duration(max(s.Admitted-before.Admitted, 1)), Oldest: s.Oldest, Busiest: queueUser(s.Busiest),
		})
	}
	w.before = now
}

func queueUser(s ioqueue.Share) *QueueUser {
	if s.Waiting == 0 {
		return nil
	}
	u := &QueueUser{Waiting: s.Waiting}
	if s.User.Client {
		u.UID = &s.User.ID
	}
	return u
}

// slowestQueues returns up to limit rows, those with the longest waits first.
func slowestQueues(rows []TopQueue, limit int) []TopQueue {
	sorted := append([]TopQueue{}, rows...)
	slices.SortFunc(sorted, func(a, b TopQueue) int {
		longer := cmp.Compare(max(b.MeanWait, b.Oldest), max(a.MeanWait, a.Oldest))
		return cmp.Or(longer, cmp.Compare(a.Node, b.Node), cmp.Compare(a.Name(), b.Name()))
	})
	return sorted[:min(len(sorted), max(limit, 0))]
}
