// Package eventlog keeps a node's own events and its copies of other nodes' events.
// It uses no Raft group, so it works without a quorum.
package eventlog

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// Keep is the number of events kept of each kind, so that a flood of one kind displaces no
// other. It also limits a query and a batch.
const Keep = 1000

// An Event is a log record with a kind. Node and Seq identify it.
type Event struct {
	Time    time.Time      `json:"time"`
	Node    cluster.NodeID `json:"node"`
	Seq     int64          `json:"seq"`   // rises with each of Node's events
	Level   string         `json:"level"` // info, warn or error
	Kind    event.Kind     `json:"kind"`
	Message string         `json:"message"`
	Fields  []Field        `json:"fields"`
}

// ForPeople returns an administrative change with its description in the message, and
// without the raw request. It returns other events unchanged.
func (e Event) ForPeople() Event {
	if i := slices.IndexFunc(e.Fields, func(f Field) bool { return f.Name == event.Change }); i >= 0 {
		e.Message += ": " + e.Fields[i].Value
		e.Fields = slices.DeleteFunc(slices.Clone(e.Fields), func(f Field) bool {
			return f.Name == event.Change || f.Name == "action" || f.Name == "request"
		})
	}
	return e
}

// A Field is an attribute of an event. Bytes that are not UTF-8 are written as \xNN.
type Field struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

func compare(a, b Event) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Node, b.Node)) }

// A Log is safe for concurrent use. Recording an event never waits for I/O.
type Log struct {
	self cluster.NodeID

	mu      sync.Mutex
	kinds   map[event.Kind][]Event // sorted
	heads   Cursor
	counts  map[event.Kind]uint64
	unsent  backlog // own events
	unsaved backlog
}

// A backlog holds the newest Keep events that a consumer has yet to take.
type backlog struct {
	events []Event
	ready  wait.Signal
}

func (b *backlog) add(e Event) {
	b.events = newest(append(b.events, e), Keep)
	b.ready.Notify()
}

func newest(events []Event, n int) []Event { return events[max(len(events)-n, 0):] }

// New returns the empty log of a node.
func New(self cluster.NodeID) *Log {
	l := &Log{self: self, kinds: map[event.Kind][]Event{}, heads: Cursor{}, counts: map[event.Kind]uint64{}}
	l.unsent.ready, l.unsaved.ready = wait.NewSignal(), wait.NewSignal()
	return l
}

// record adds an event of this node.
func (l *Log) record(e Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// The clock keeps Seq rising even if the file was lost.
	e.Node, e.Seq = l.self, max(e.Time.UnixMicro(), l.heads[l.self]+1)
	l.counts[e.Kind]++
	l.insert(e)
	l.unsent.add(e)
}

// Add stores copies of events. It ignores duplicates and unknown kinds.
func (l *Log) Add(events ...Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range events {
		l.insert(e)
	}
}

func (l *Log) insert(e Event) {
	list := l.kinds[e.Kind]
	if i, found := slices.BinarySearchFunc(list, e, compare); !found && slices.Contains(event.Kinds(), e.Kind) {
		l.kinds[e.Kind] = newest(slices.Insert(list, i, e), Keep)
		l.heads[e.Node] = max(l.heads[e.Node], e.Seq)
		l.unsaved.add(e)
	}
}

// Recorded receives a value after this node has recorded an event.
func (l *Log) Recorded() <-chan struct{} { return l.unsent.ready }

// TakeUnsent returns this node's events since the previous call.
func (l *Log) TakeUnsent() []Event { return l.take(&l.unsent) }

func (l *Log) take(b *backlog) (events []Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	events, b.events = b.events, nil
	return events
}

// Counts returns how many events this process has recorded.
func (l *Log) Counts() map[event.Kind]uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.counts)
}
