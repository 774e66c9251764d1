// Package lockwait serves blocking byte-range lock requests in arrival order across the
// cluster, for any protocol.
//
// Each node has one Table, which holds the waiters of all nodes. A protocol server works
// on it through a Queue, which sends each change to the other nodes before the client
// gets its reply. Waiters are ordered by a hybrid logical clock, so a request that
// arrives after another was denied sorts behind it even if the nodes' clocks differ.
//
// The table only decides whose turn it is; the volume's state machine grants locks.
// A lost update can therefore cost a turn or a short delay, but never mutual exclusion.
//
// A waiter holds others back only while the lock that it wants is free, and then for at
// most turnTimeout. So the order adds no deadlock, and a waiter that has gone away needs
// no cancellation.
//
// An NFSv4 waiter is notified only when its lock is free, or to confirm a deadlock. Some clients never pause
// again after a notice; see Queue.Pace.
package lockwait

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// A request beyond these limits is not queued: its client has to poll.
const (
	maxWaiters       = 64 << 10
	maxClientWaiters = 4096
	maxFileWaiters   = 4096
	maxCallback      = 4096 // bytes
)

const (
	// lifetime is how long a waiter keeps its place after its last request. Linux retries
	// every 30 s.
	lifetime = cluster.Time(75 * time.Second)
	// turnTimeout is how long a free lock is reserved for a waiter.
	turnTimeout = cluster.Time(time.Second)
	// probeAfter is how long a lock stays unclaimed before all its waiters are notified.
	// Those that have gone away then time out together instead of one by one.
	probeAfter = turnTimeout / 2
)

// A Protocol says how a waiter is notified. The values are sent between nodes.
type Protocol uint8

// NFS4 waiters are notified with CB_NOTIFY_LOCK.
const NFS4 Protocol = 1

// NLM waiters are given the lock and then sent NLM_GRANTED.
const NLM Protocol = 2

// A Server is the protocol server that a waiter's client talks to. It is the same after
// a failover.
type Server struct {
	Identity cluster.IdentityID
	Protocol Protocol
}

// A File identifies a file. It converts to and from vfs.File.
type File struct {
	Volume   cluster.VolumeID
	Ino      cluster.Ino
	Gen      uint32
	Snapshot cluster.SnapshotID // never sent: no lock in a snapshot has to wait
}

// A Waiter is a blocking request for a lock on [Start, End]. Equal values are retries of
// the same request.
type Waiter struct {
	Server     Server
	Callback   string // what the server needs to notify the client; opaque here
	File       File
	Client     uint64
	Owner      [16]byte
	Start, End uint64
	Exclusive  bool
}

func (w *Waiter) overlaps(o *Waiter) bool { return w.Start <= o.End && o.Start <= w.End }

func (w *Waiter) conflicts(o *Waiter) bool {
	return w.overlaps(o) && (w.Exclusive || o.Exclusive) && w.Owner != o.Owner
}

// A status is a waiter's replicated state. The values are sent between nodes.
type status uint8

const (
	active    status = iota + 1 // can claim the lock at once
	suspended                   // keeps its place, but is skipped until it asks again
	granted                     // has got the lock or was cancelled; only in updates
	probed                      // must show that it still waits; only in updates
)

type entry struct {
	update

	// The rest is local to this node, and by its clock.
	refreshed cluster.Time
	denied    cluster.Time // when Pace last let a request go
	freeSince cluster.Time // since when the lock is seen to be free; 0 if it is not
	notified  bool         // in the present turn
	wake      bool         // to be notified whether or not the lock is free
	probed    bool         // since its latest update
	parked    wait.Signal  // set while Poll or Pace holds the request; replaces the callback
}

// observe records whether the waiter's lock is free.
func (e *entry) observe(free bool, now cluster.Time) {
	switch {
	case !free:
		e.freeSince, e.notified = 0, false
	case e.freeSince == 0:
		e.freeSince = now
	}
}

// reserves reports whether the waiter's lock is free and kept for it.
func (e *entry) reserves(now cluster.Time) bool {
	return e.status == active && e.freeSince != 0 && now-e.freeSince <= turnTimeout
}

// A Table is one node's copy of the cluster's lock waiters. It is safe for concurrent use.
type Table struct {
	now       func() cluster.Time
	broadcast Broadcast
	size      atomic.Int64 // len(entries); keeps uncontended locks off mu

	mu      sync.Mutex
	clock   cluster.Time // hybrid logical
	entries map[Waiter]*entry
	files   map[File][]*entry // in arrival order
	clients map[uint64]int
	queues  map[*Queue]struct{} // running
}

// NewTable returns an empty table. now must be positive and monotonic; nil means the
// system's clock. broadcast may be nil if there are no other nodes.
func NewTable(now func() cluster.Time, broadcast Broadcast) *Table {
	if now == nil {
		start := time.Now()
		now = func() cluster.Time { return cluster.Time(start.UnixNano() + int64(time.Since(start))) }
	}
	return &Table{
		now: now, broadcast: broadcast,
		entries: map[Waiter]*entry{}, files: map[File][]*entry{}, clients: map[uint64]int{}, queues: map[*Queue]struct{}{},
	}
}

// Len returns the number of waiters.
func (t *Table) Len() int { return int(t.size.Load()) }

// The methods below require t.mu.

func (t *Table) stamp() cluster.Time {
	t.clock = max(t.clock+1, t.now())
	return t.clock
}

func (t *Table) hasSpace(w *Waiter) bool {
	return len(t.entries) < maxWaiters && len(w.Callback) <= maxCallback &&
		t.clients[w.Client] < maxClientWaiters && len(t.files[w.File]) < maxFileWaiters
}

// set changes a waiter's status, and adds it at the tail if it is new. It returns nil if
// there is no space.
func (t *Table) set(w Waiter, s status) *entry {
	u := update{Waiter: w, status: s, version: t.stamp()}
	u.arrival = u.version
	if e := t.entries[w]; e != nil {
		u.arrival = e.arrival
	}
	return t.apply(u)
}

// apply applies a local or remote update, and returns the entry that it stored, if any.
func (t *Table) apply(u update) *entry {
	t.clock = max(t.clock, u.version)
	e := t.entries[u.Waiter]
	if u.status == probed {
		t.markProbed(e)
		return nil
	}
	if e != nil && e.version >= u.version {
		return nil
	}
	if e != nil && (u.status == granted || u.arrival != e.arrival) {
		t.remove(e)
		e = nil
	}
	switch {
	case u.status == granted:
		// The lock may be free again before any scan sees it held.
		for _, o := range t.files[u.File] {
			if o.conflicts(&u.Waiter) && !o.notified {
				o.freeSince = 0
			}
		}
		return nil
	case e == nil && !t.hasSpace(&u.Waiter):
		return nil
	case e == nil:
		e = &entry{update: u}
		t.insert(e)
	}
	e.update, e.refreshed = u, t.now()
	e.freeSince, e.notified, e.probed = 0, false, false
	t.changed(u.File)
	return e
}

func (t *Table) insert(e *entry) {
	t.entries[e.Waiter] = e
	t.size.Add(1)
	t.clients[e.Client]++
	i, _ := slices.BinarySearchFunc(t.files[e.File], e, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(a.arrival, b.arrival), cmp.Compare(a.Client, b.Client))
	})
	t.files[e.File] = slices.Insert(t.files[e.File], i, e)
}

func (t *Table) remove(e *entry) {
	delete(t.entries, e.Waiter)
	t.size.Add(-1)
	if t.clients[e.Client]--; t.clients[e.Client] == 0 {
		delete(t.clients, e.Client)
	}
	t.files[e.File] = slices.DeleteFunc(t.files[e.File], func(o *entry) bool { return o == e })
	if len(t.files[e.File]) == 0 {
		delete(t.files, e.File)
	}
	t.changed(e.File)
}

// current reports whether u is still its waiter's latest update.
func (t *Table) current(u *update) (*entry, bool) {
	e := t.entries[u.Waiter]
	return e, e != nil && e.version == u.version
}

// changed schedules a scan of f in every running queue.
func (t *Table) changed(f File) {
	for q := range t.queues {
		q.schedule(f)
	}
}
