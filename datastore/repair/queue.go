package repair

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
)

// A volume fills a disk with one move at a time. Without Input.Parallel, these limits apply too.
const (
	readsPerDisk = 2   // moves that read from one disk
	maxMoves     = 256 // bounds the leader's requests in flight
)

// A queue decides which needs of a plan become moves now.
type queue struct {
	*planner
	loads       map[cluster.StoreID]*load
	slots       []*slot
	batches     map[batchKey]*batch
	completions completions
	spaces      [cluster.DiskClasses]classSpace // cached results of spaceOf

	// lacking and other are the bytes that wait for a missing member, and for other moves.
	lacking, other [cluster.DiskClasses]uint64
}

// A load is a store with the work that it has been given.
type load struct {
	*Store
	node     *nodeLoad
	free     uint64 // bytes, after the planned moves
	stored   uint64 // bytes, without those that the running and planned moves take away
	promised uint64 // bytes of the waiting sets that will follow others to this store
	in, out  []*slot
}

type nodeLoad struct {
	moves int  // that it receives
	up    bool // one of its disks is up
	takes bool // one of its disks is up and eligible

	// joining has the bytes of the waiting sets whose vacantNode it is, by disk class. leaving has the bytes
	// of its lost disks that go to such a node.
	joining, leaving [cluster.DiskClasses]uint64
}

// fill returns the fraction of the store that is taken once it has more bytes, or 0 if that is unknown.
func (l *load) fill(more uint64) float64 {
	if !l.Measured {
		return 0
	}
	return 1 - (float64(l.free)-float64(more))/float64(l.Capacity)
}

// receives reports whether the store is the target of a move that one of the given rank must wait for.
func (l *load) receives(rank int) bool {
	return slices.ContainsFunc(l.in, func(s *slot) bool { return s.rank <= rank })
}

// A slot is a running or planned move.
type slot struct {
	set         cluster.ReplicaSetID
	rank        int
	interrupted bool
}

// A batch is the needs that differ only in the sizes of their sets. There can be tens of thousands
// of needs, so most of them get the verdict of an earlier need of their batch.
type batch struct {
	bytes    uint64
	promised bool // some stores count its bytes as promised
	waits    bool // a set of waitSize bytes has had to wait, for the reason why
	waitSize uint64
	why      string
}

type batchKey struct {
	shape                  shape
	from, to, begun, avoid cluster.StoreID
	widensOpenSet          bool
}

func (n *need) batchKey() batchKey {
	return batchKey{shape: n.set.shape(), from: n.from, to: n.to, begun: n.set.Begun, avoid: n.set.Avoid, widensOpenSet: n.widensOpenSet()}
}

// widensOpenSet reports whether the need's move would take a reduced set away from the clients.
func (n *need) widensOpenSet() bool {
	return n.reason == Widen && !n.set.Closed && n.set.State == Writable
}

// move plans as many moves as the space and the limits allow. The other needs wait.
func (p *planner) move(needs []need) {
	if len(needs) == 0 {
		return
	}
	q := newQueue(p, needs)
	for i := range needs {
		n := &needs[i]
		if why, paused := p.in.Pause[n.set.ID]; paused {
			p.wait(n, why)
			continue
		}
		b, size := q.batches[n.batchKey()], n.set.diskBytes()
		smallerMayFit := b.why != "" && size < b.waitSize
		if !b.waits || smallerMayFit {
			started, why := q.start(n, b)
			if started {
				continue
			}
			b.waits, b.waitSize, b.why = true, size, why
		}
		p.wait(n, b.why)
	}
}

func newQueue(p *planner, needs []need) *queue {
	q := &queue{planner: p, batches: map[batchKey]*batch{}, completions: p.completions()}
	q.measure()
	for i := range p.in.Busy {
		m := p.in.Busy[i]
		if n, ok := p.needOf(&m.Set); ok && m.Rank() <= lackingRank {
			m.Endangered = n.endangered() // members may have failed or returned since it began
		}
		q.occupy(&m)
	}
	var firsts []*need
	for i := range needs {
		n := &needs[i]
		key := n.batchKey()
		if q.batches[key] == nil {
			q.batches[key] = &batch{}
			firsts = append(firsts, n)
		}
		q.batches[key].bytes += n.set.diskBytes()
		if n.spare+n.readable >= 0 && n.reason != Balance { // an unreadable set has little or nothing to copy
			*q.waiting(n) += n.set.diskBytes()
		}
	}
	for _, n := range firsts {
		for _, bytes := range q.crossing(n) {
			*bytes += q.batches[n.batchKey()].bytes
		}
	}
	for _, n := range firsts {
		b := q.batches[n.batchKey()]
		q.promise(b, q.followed(n, b)...)
	}
	return q
}

// measure sets loads.
func (q *queue) measure() {
	q.loads = make(map[cluster.StoreID]*load, len(q.in.Stores))
	nodes := map[cluster.NodeID]*nodeLoad{}
	for i := range q.in.Stores {
		s := &q.in.Stores[i]
		if nodes[s.Node] == nil {
			nodes[s.Node] = &nodeLoad{}
		}
		node := nodes[s.Node]
		node.up = node.up || s.Up
		node.takes = node.takes || s.Up && s.takes()
		q.loads[s.ID] = &load{Store: s, node: node, free: s.Space.Free, stored: s.Space.needed()}
	}
}

// waiting returns the counter of the bytes that wait as n does.
func (q *queue) waiting(n *need) *uint64 {
	if n.rank() <= lackingRank {
		return &q.lacking[n.set.Disk]
	}
	return &q.other[n.set.Disk]
}

// crossing returns the counters of the nodes that n joins and leaves, if it has a vacantNode.
func (q *queue) crossing(n *need) (counters []*uint64) {
	vacant := q.vacantNode(n)
	if vacant == nil {
		return nil
	}
	if from := q.loads[n.from]; from != nil {
		counters = append(counters, &from.node.leaving[n.set.Disk])
	}
	return append(counters, &vacant.joining[n.set.Disk])
}

// backlog returns the bytes that wait as n does.
func (q *queue) backlog(n *need) uint64 { return *q.waiting(n) }

// promise records where a batch is going, so that other batches choose other stores.
func (q *queue) promise(b *batch, targets ...cluster.StoreID) {
	if b.promised {
		return
	}
	for _, id := range targets {
		q.loads[id].promised += b.bytes / uint64(len(targets))
		b.promised = true
	}
}

// start plans the move for a need. Otherwise why says what blocks it, or is empty if it is only queued.
func (q *queue) start(n *need, b *batch) (started bool, why string) {
	if why := q.unreachable(n); why != "" {
		return false, why
	}
	candidates := q.targets(n)
	to, g := q.target(n, b, candidates)
	if to == nil {
		return false, q.noTargetReason(n, candidates)
	}
	if n.widensOpenSet() && storeIndex(q.stores).widensToSlow(n.set, n.reason, to.ID) {
		if q.in.Resizes {
			return false, "" // its blobs move in closed sets; see slow.go
		}
		return false, fmt.Sprintf("disk %d on node %s is slow: fix that, or add another disk", to.ID, to.Node)
	}
	m := Move{
		Set: *n.set, Reason: n.reason, From: n.from, To: to.ID,
		Endangered: n.endangered(), AboveMark: g == repairLimit,
	}
	if to.Measured {
		m.KeepFree = to.floor(g)
	}
	victims, ok := q.victims(&m)
	if !ok {
		return false, ""
	}
	q.occupy(&m)
	for _, s := range victims {
		s.interrupted = true
		q.plan.Interrupt = append(q.plan.Interrupt, s.set)
	}
	if len(victims) > 0 {
		return false, "" // it keeps their place in this plan, and starts when they have ended
	}
	size, l := n.set.diskBytes(), q.loads[to.ID]
	l.free = minus(l.free, size)
	*q.waiting(n) = minus(q.backlog(n), size)
	for _, bytes := range q.crossing(n) {
		*bytes -= size
	}
	b.bytes -= size
	q.promise(b, to.ID)
	q.used[to.ID]++
	q.completions.add(n.set.shape().with(n.from, to.ID), m.Members())
	q.plan.Moves = append(q.plan.Moves, m)
	return true, ""
}

// sources returns the stores that a move reads. A shard is copied if it can be, and otherwise rebuilt.
func (q *queue) sources(m *Move) (loads []*load) {
	if from := q.loads[m.From]; !m.Set.Code.IsZero() && from != nil && from.Up {
		return []*load{from}
	}
	for _, id := range m.Set.Members {
		if l := q.loads[id]; l != nil && l.Up {
			loads = append(loads, l)
		}
	}
	return loads
}

// occupy counts a move against the limits.
func (q *queue) occupy(m *Move) {
	s := &slot{set: m.Set.ID, rank: m.Rank()}
	q.slots = append(q.slots, s)
	if to := q.loads[m.To]; to != nil {
		to.in = append(to.in, s)
		to.node.moves++
	}
	if from := q.loads[m.From]; from != nil {
		from.stored = minus(from.stored, m.Set.diskBytes())
	}
	for _, l := range q.sources(m) {
		l.out = append(l.out, s)
	}
}

// victims returns the less urgent moves that must end for m to be within all limits. ok is false if
// that would not be enough.
func (q *queue) victims(m *Move) (victims []*slot, ok bool) {
	if q.unlimited {
		return nil, true
	}
	makeRoom := func(slots []*slot, limit int) bool {
		slots = slices.DeleteFunc(slices.Clone(slots), func(s *slot) bool { return s.interrupted || slices.Contains(victims, s) })
		if len(slots) < limit {
			return true
		}
		slices.SortStableFunc(slots, func(a, b *slot) int { return a.rank - b.rank })
		excess := slots[limit-1:]
		victims = append(victims, excess...)
		return excess[0].rank > m.Rank()
	}
	ok = makeRoom(q.loads[m.To].in, 1)
	limit := q.in.Parallel
	if limit <= 0 {
		limit = maxMoves
		for _, l := range q.sources(m) {
			ok = ok && makeRoom(l.out, readsPerDisk)
		}
	}
	ok = ok && makeRoom(q.slots, limit)
	return victims, ok
}

// noTargetReason explains why none of the candidates can take a set. It advises new hardware only if no store can return.
func (q *queue) noTargetReason(n *need, candidates []candidate) string {
	s, keep := n.set, q.kept(n.set, n.from)
	down, apart := 0, 0
	remedy := "add a node or a disk"
	for i := range q.in.Stores {
		if st := &q.in.Stores[i]; st.Awaited && !st.Draining && suits(s.Disk, st) {
			remedy = fmt.Sprintf("wait until disk %d on node %s works again, or replace that disk", st.ID, st.Node)
		}
	}
	pool, most := q.pool(s.Disk), q.nodeLimit(s, keep)
	for i := range pool {
		d := &pool[i]
		_, _, same := sharesWith(keep, d)
		switch {
		case s.has(d.ID):
		case !d.Up:
			down++
			remedy = fmt.Sprintf("start node %s, or bring back its disk %d", d.Node, d.ID)
		case same >= most:
			apart++
		}
	}
	kind := "disk"
	if s.Disk != cluster.AnyDisk {
		kind = "disk of class " + s.Disk.String()
	}
	why := fmt.Sprintf("no other %s can take its data: %d are full, %d are down", kind, len(candidates), down)
	switch {
	case apart > 0 && s.Code.IsZero():
		why += fmt.Sprintf(", %d would put all its copies on one node", apart)
	case apart > 0:
		why += fmt.Sprintf(", %d are on nodes with %d of its shards", apart, s.Code.M)
	}
	q.lacksSpace = q.lacksSpace || slices.ContainsFunc(candidates, func(c candidate) bool { return c.Measured })
	allowed := q.allowance(n)
	if missing := allowed.lacking(candidates); missing > 0 {
		why += fmt.Sprintf("; at least %s of space is missing", humanize.IBytes(missing))
		if allowed.purpose == forLittleGain {
			why += ", so the remaining space is left to clients"
		}
		remedy = "delete data, or " + remedy
	}
	return why + "; " + remedy
}
