package repair

import (
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// Totals holds the counts since New.
type Totals struct {
	Begun  uint64 `json:"begun"`  // moves
	Done   uint64 `json:"done"`   // moves
	Failed uint64 `json:"failed"` // moves, which are retried
	Blobs  uint64 `json:"blobs"`  // copied
	Bytes  uint64 `json:"bytes"`  // copied
	Plans  uint64 `json:"plans"`
}

// A Status lists the running and pending moves.
type Status struct {
	Leads  bool         `json:"leads"` // if false, the other fields are meaningless
	Moves  []MoveStatus `json:"moves,omitempty"`
	Waits  []WaitStatus `json:"waits,omitempty"`
	Totals Totals       `json:"totals"`
	// MoreWaits counts the sets that Waits omits, and MoreQueued is the bytes of those that are only queued.
	MoreWaits  int    `json:"more_waits,omitempty"`
	MoreQueued uint64 `json:"more_queued,omitempty"`
}

// Shorten omits all but the n most urgent waits.
func (s *Status) Shorten(n int) {
	n = min(n, len(s.Waits))
	for _, w := range s.Waits[n:] {
		s.MoreWaits++
		if w.Why == "" {
			s.MoreQueued += w.Bytes
		}
	}
	s.Waits = s.Waits[:n]
}

// A MoveStatus describes a move in progress.
type MoveStatus struct {
	Set    cluster.ReplicaSetID `json:"set"`
	Reason string               `json:"reason"`
	From   cluster.StoreID      `json:"from,omitempty"`
	To     cluster.StoreID      `json:"to"`
	// Blobs and Bytes are on the new member so far, out of AllBlobs and AllBytes.
	Blobs    uint64    `json:"blobs"`
	AllBlobs uint64    `json:"all_blobs"`
	Bytes    uint64    `json:"bytes"`
	AllBytes uint64    `json:"all_bytes"`
	Rate     float64   `json:"rate"` // bytes copied per second
	Since    time.Time `json:"since"`
}

// A WaitStatus describes a set that needs a move which has not started.
type WaitStatus struct {
	Set    cluster.ReplicaSetID `json:"set"`
	Reason string               `json:"reason"`
	From   cluster.StoreID      `json:"from,omitempty"`
	Why    string               `json:"why,omitempty"` // why the move is blocked; empty if it is only queued
	Blobs  uint64               `json:"blobs"`
	Bytes  uint64               `json:"bytes"`
}

// ETA estimates the time until the running and queued moves finish. It returns 0 if no rate is
// known.
func (s *Status) ETA() time.Duration {
	left, rate := float64(s.MoreQueued), 0.0
	for _, m := range s.Moves {
		left += float64(m.AllBytes) - float64(min(m.Bytes, m.AllBytes))
		rate += m.Rate
	}
	for _, w := range s.Waits {
		if w.Why == "" {
			left += float64(w.Bytes)
		}
	}
	if rate == 0 {
		return 0
	}
	return time.Duration(left / rate * float64(time.Second)).Round(time.Second)
}

// Status returns the moves in progress and the work that remains. It plans from
// the current state, so it includes work that Run has not noticed yet.
func (r *Runner) Status() Status {
	r.mu.Lock()
	s := Status{Leads: r.leads, Totals: r.total}
	var busy []Move
	for _, id := range slices.Sorted(maps.Keys(r.moves)) {
		m := r.moves[id]
		x := MoveStatus{
			Set: id, Reason: m.Reason.String(), From: m.From, To: m.To, Since: m.since.UTC(),
			Blobs: m.progress.Blobs.Load(), AllBlobs: m.progress.AllBlobs.Load(),
			Bytes: m.progress.Bytes.Load(), AllBytes: m.progress.AllBytes.Load(),
		}
		copied := m.progress.CopiedByt.Load()
		x.Rate = float64(copied) / max(time.Since(m.since).Seconds(), 0.001)
		s.Totals.Blobs += m.progress.CopiedBlobs.Load()
		s.Totals.Bytes += copied
		s.Moves, busy = append(s.Moves, x), append(busy, m.Move)
	}
	r.mu.Unlock()
	stores, known := r.cfg.Look()
	if s.Leads = s.Leads && known; !s.Leads || !r.cfg.Balance() && r.needsNothing(stores) {
		return s
	}
	in := r.localInput(stores)
	in.Busy = busy // a move that has begun since is reported as waiting
	if r.cfg.Balance() {
		r.weigh(&in)
	}
	for _, w := range pending(&in) {
		n := r.sizeOf(w.Set, w.Code, time.Minute)
		s.Waits = append(s.Waits, WaitStatus{w.Set, w.Reason.String(), w.From, w.Why, n.blobs, n.bytes})
	}
	return s
}

// Blocked returns the sets that need a move that cannot be made now. It works on
// any node, but only the leader knows about moves that have failed.
func (r *Runner) Blocked() []Wait {
	stores, ok := r.cfg.Look()
	if !ok || r.needsNothing(stores) {
		return nil
	}
	in := r.localInput(stores)
	return slices.DeleteFunc(pending(&in), func(w Wait) bool { return w.Why == "" })
}

// needsNothing reports whether the samples show that no set needs a move, except for balance.
func (r *Runner) needsNothing(stores []Store) bool {
	if r.cfg.Samples == nil {
		return false
	}
	in := r.cfg.Demands()
	in.Sets, in.Stores, in.Seed = r.cfg.Samples(), stores, r.cfg.Seed
	p := newPlanner(&in)
	for i := range in.Sets {
		if s := &in.Sets[i]; s.Used {
			if _, needs := p.needOf(s); needs {
				return false
			}
		}
	}
	return true
}

// pending returns the sets that need a move that has not begun.
func pending(in *Input) (waits []Wait) {
	p := newPlanner(in)
	p.move(p.look())
	for _, m := range p.plan.Moves {
		waits = append(waits, Wait{Set: m.Set.ID, Code: m.Set.Code, Reason: m.Reason, From: m.From})
	}
	return append(waits, p.plan.Waits...)
}

// sizeOf returns the number of blobs in a set and their bytes on each member. While the volume
// counts the set, that is the result so far. If the volume keeps no sizes, sizeOf reads all the
// set's blobs, unless it has done so within maxAge.
func (r *Runner) sizeOf(id cluster.ReplicaSetID, code cluster.Code, maxAge time.Duration) size {
	if r.canResize() {
		blobs, bytes, _ := r.cfg.Resizer.Size(id)
		return size{blobs: blobs, bytes: bytes}
	}
	set := Set{Code: code}
	now := time.Now()
	r.mu.Lock()
	n, ok := r.sizes[id]
	r.mu.Unlock()
	if ok && now.Sub(n.at) < maxAge {
		return n
	}
	n = size{at: now}
	for after := cluster.BlobID(0); ; {
		blobs := r.cfg.Volume.Blobs(id, after, page)
		for _, b := range blobs {
			n.blobs++
			n.bytes += uint64(set.copyLen(b.Len))
		}
		if len(blobs) < page {
			break
		}
		after = blobs[len(blobs)-1].ID
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sizes[id] = n
	return n
}

// count stores the size of a set in its move's progress.
func (r *Runner) count(s *Set, p *Progress) {
	n := r.sizeOf(s.ID, s.Code, time.Second)
	p.AllBlobs.Store(n.blobs)
	p.AllBytes.Store(n.bytes)
}
