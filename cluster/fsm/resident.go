package fsm

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/cluster/fsm/internal/rangetree"
)

// Some ranges change between any two scans, and at random keys: the entries of a spool directory, or the
// opens of a log file. Neither the range cache nor the gaps help there, so each scan would step over the
// tombstones of all earlier records. Other ranges have thousands of records of which a command needs few,
// such as the locks of a file.
//
// A range whose scans waste many steps therefore becomes resident: its records are loaded into a tree,
// which each commit updates. A tree has only committed records, so a rollback does not affect it. Replicas
// have different resident ranges. That changes what a command costs, and must never change its result.

// A Labeler is a Core whose ranges may become resident. RangeCacher defines a range.
type Labeler interface {
	// ResidentRanges returns the first bytes of those ranges.
	ResidentRanges() []byte
	// Labels describes a record of such a range. It returns false for a damaged record, whose
	// range then does not stay resident.
	Labels(key, value []byte) (Labels, bool)
}

// Labels are the properties by which Select finds a record.
type Labels struct {
	Tags  [4]uint64 // the groups to which the record belongs; 0 stands for none
	Reach uint64    // the end of an interval that begins at the record's key
}

// A Filter matches the records that have a tag, unless that is 0, and at least some reach.
type Filter struct{ Tag, Reach uint64 }

// Select is like r.Ascend, but may omit the records that do not match f. Whether it omits them differs
// between replicas, so fn must ignore those records.
func Select(r Reader, lower, upper []byte, f Filter, fn func(key, value []byte) bool) {
	switch r := r.(type) {
	case *Tx:
		r.scan(lower, upper, scanKind{Filter: f, selects: true}, fn)
	case *reader:
		r.scan(lower, upper, scanKind{Filter: f, selects: true}, fn)
	default:
		r.Ascend(lower, upper, fn)
	}
}

// Count returns the number of records in the range with a prefix, if that range is resident. Otherwise
// the caller must count them with Select.
func (tx *Tx) Count(prefix []byte) (n int, ok bool) {
	cache := tx.cache
	if tx.base != nil {
		cache = cacheOf(tx.base)
	}
	if cache == nil {
		return 0, false
	}
	v, ok := cache.residents.version(rangeID(prefix))
	if !ok {
		return 0, false
	}
	tx.touched++
	n = v.tree.Len()
	o := &tx.overlay
	for node := o.seek(prefix); node != 0 && bytes.HasPrefix(o.key(node), prefix); node = o.nodes[node].next[0] {
		tx.touched++
		committed := v.tree.Get(o.key(node)) != nil
		switch state := o.nodes[node].state; {
		case state == ovSet && !committed:
			n++
		case state == ovDeleted && committed:
			n--
		}
	}
	return n, true
}

// A scanKind tells a Select from an Ascend, which has the zero value.
type scanKind struct {
	Filter
	selects bool
}

func (k scanKind) query(lower, upper []byte) rangetree.Query {
	return rangetree.Query{Lower: lower, Upper: upper, Tag: k.Tag, Reach: k.Reach}
}

// A scanCost counts the records that a scan has found, and its steps, which include deleted and overwritten keys.
type scanCost struct{ records, steps int }

// wasted returns how many steps of a scan count toward making its range resident.
func (k scanKind) wasted(c scanCost) int {
	if k.selects {
		return c.steps
	}
	return c.steps - stepsPerRecord*c.records
}

const (
	stepsPerRecord = 4  // cost little beside the use of the record
	minWastedSteps = 32 // of a scan that counts

	// These bounds are for each machine.
	maxResidents     = 4096 // ranges, including the candidates
	maxResidentBytes = 32 << 20
	maxTreeBytes     = maxResidentBytes / 2

	maxBacklog      = 4096 // changes of a range during its load
	evictionSamples = 8
)

// A rangeID is the prefix of a range's keys.
type rangeID [rangePrefixLen]byte

// A residency is the state of a range. A candidate is loading and then resident, or a candidate again if
// the load fails. A range in any state can be evicted.
type residency uint8

const (
	rangeCandidate residency = iota
	rangeLoading
	rangeResident
)

// A treeVersion has the records of a resident range.
type treeVersion struct {
	tree rangetree.Tree
	// While a commit changes the range, next has the records as of nextIndex. Otherwise nextIndex is 0.
	next      rangetree.Tree
	nextIndex uint64
}

// A trackedRange is a range that is resident or may become so.
type trackedRange struct {
	treeVersion
	state residency
	// A candidate is loaded once its scans have wasted more than loadAfter steps.
	wasted, loadAfter int
	backlog           []recordChange // committed since the load began
	used              atomic.Uint64  // residentSet.clock at the last scan
}

// A recordChange stores a record, or deletes the record with its key.
type recordChange struct {
	record  *rangetree.Record
	deletes bool
}

func (c recordChange) applyTo(t rangetree.Tree) rangetree.Tree {
	if c.deletes {
		return t.Without(c.record.Key)
	}
	return t.With(c.record)
}

// A residentSet has the resident ranges of one state. It is safe for concurrent use.
type residentSet struct {
	core     Labeler
	eligible [256]bool // by a key's first byte

	mu         sync.RWMutex // not held while the database is read or written
	ranges     map[rangeID]*trackedRange
	bytes      int
	clock      uint64 // counts commits
	committing bool
	changing   []rangeID // the resident ranges that the current commit changes
}

func newResidentSet(core Core) *residentSet {
	s := &residentSet{ranges: map[rangeID]*trackedRange{}}
	if core, ok := core.(Labeler); ok {
		s.core = core
		for _, b := range core.ResidentRanges() {
			s.eligible[b] = true
		}
	}
	return s
}

func (s *residentSet) isEligible(key []byte) bool {
	return len(key) >= rangePrefixLen && s.eligible[key[0]]
}

// covers reports whether [lower, upper) lies in one range that may become resident.
func (s *residentSet) covers(lower, upper []byte) bool {
	return s.isEligible(lower) && withinRange(lower[:rangePrefixLen], upper)
}

func (s *residentSet) version(id rangeID) (treeVersion, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r := s.ranges[id]
	if r == nil || r.state != rangeResident {
		return treeVersion{}, false
	}
	r.used.Store(s.clock)
	return r.treeVersion, true
}

// find returns the records of the range that contains [lower, upper), if it is resident. They equal
// those in db at some instant during the call.
func (s *residentSet) find(db dbView, lower, upper []byte) (rangetree.Tree, bool) {
	if !s.covers(lower, upper) {
		return rangetree.Tree{}, false
	}
	v, ok := s.version(rangeID(lower))
	if v.nextIndex == 0 {
		return v.tree, ok
	}
	// The index becomes visible together with the commit's records.
	if applied, _ := readApplied(db); applied >= v.nextIndex {
		return v.next, true
	}
	return v.tree, true
}

// charge accounts for the wasted steps of a scan, and may load its range. It returns the steps of that load.
//
// A load reads at most one record for each wasted step, and the waste must double before the next
// attempt. The attempts on a large range therefore read at most twice as many records as its scans waste steps.
func (s *residentSet) charge(db dbView, lower, upper []byte, wasted int) (steps int) {
	if wasted < minWastedSteps || !s.covers(lower, upper) {
		return 0
	}
	id := rangeID(lower)
	r, limit := s.beginLoad(id, wasted)
	if r == nil {
		return 0
	}
	tree, steps, complete := s.load(db, id, limit)
	s.endLoad(id, r, tree, complete)
	return steps
}

// beginLoad returns a range and the most records to read if the caller should load it, and otherwise nil.
// A load neither begins nor ends during a commit, so the backlog has exactly the commits in between.
func (s *residentSet) beginLoad(id rangeID, wasted int) (_ *trackedRange, limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.ranges[id]
	if r == nil {
		s.evict(maxResidents - 1)
		r = &trackedRange{loadAfter: wasted} // many ranges are scanned only once
		s.ranges[id] = r
	}
	r.used.Store(s.clock)
	r.wasted += wasted
	if r.state != rangeCandidate || r.wasted <= r.loadAfter || s.committing {
		return nil, 0
	}
	r.state = rangeLoading
	r.loadAfter = 2 * r.wasted
	return r, r.wasted
}

// load reads a range, unless it is too large or has a damaged record.
func (s *residentSet) load(db dbView, id rangeID, limit int) (tree rangetree.Tree, steps int, complete bool) {
	var records []*rangetree.Record
	size := 0
	complete = true
	cost := dbAscend(db, id[:], codec.AppendUpper(nil, id[:]), func(key, value []byte) bool {
		record, intact := s.newRecord(key, value)
		records = append(records, record)
		size += record.Bytes()
		complete = intact && len(records) <= limit && size <= maxTreeBytes
		return complete
	})
	if complete {
		for _, record := range records {
			tree = tree.With(record)
		}
	}
	return tree, cost.steps, complete
}

// newRecord copies and labels a record.
func (s *residentSet) newRecord(key, value []byte) (_ *rangetree.Record, intact bool) {
	both := slices.Clip(slices.Concat(key, value))
	key, value = slices.Clip(both[:len(key)]), both[len(key):]
	labels, intact := s.core.Labels(key, value)
	return &rangetree.Record{Key: key, Value: value, Tags: labels.Tags, Reach: labels.Reach}, intact
}

// endLoad makes a range resident if possible. The tree may already have the first changes of the
// backlog, and repeating those does no harm.
func (s *residentSet) endLoad(id rangeID, r *trackedRange, tree rangetree.Tree, complete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	backlog := r.backlog
	r.backlog = nil
	if !complete || s.committing || s.ranges[id] != r {
		r.state = rangeCandidate
		return
	}
	for _, change := range backlog {
		tree = change.applyTo(tree)
	}
	r.state = rangeResident
	s.install(id, tree)
	s.evict(maxResidents)
}

// beginCommit must be called before the changes in o, which lead to index, become visible in the database.
func (s *residentSet) beginCommit(o *overlay, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.committing = true
	s.clock++
	for n := o.nodes[0].next[0]; n != 0 && len(s.ranges) > 0; n = o.nodes[n].next[0] {
		key, state := o.key(n), o.nodes[n].state
		if state == ovAbsent || !s.isEligible(key) {
			continue
		}
		id := rangeID(key)
		r := s.ranges[id]
		if r == nil || r.state == rangeCandidate {
			continue
		}
		change, intact := s.newChange(key, o.value(n), state)
		switch {
		case !intact || len(r.backlog) == maxBacklog:
			s.remove(id)
		case r.state == rangeLoading:
			r.backlog = append(r.backlog, change)
		case r.nextIndex == 0:
			r.next = change.applyTo(r.tree)
			r.nextIndex = index
			s.changing = append(s.changing, id)
		default:
			r.next = change.applyTo(r.next)
		}
	}
}

func (s *residentSet) newChange(key, value []byte, state ovState) (_ recordChange, intact bool) {
	if state == ovDeleted {
		return recordChange{record: &rangetree.Record{Key: bytes.Clone(key)}, deletes: true}, true
	}
	record, intact := s.newRecord(key, value)
	return recordChange{record: record}, intact
}

// endCommit must be called once the changes are visible in the database.
func (s *residentSet) endCommit() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.committing = false
	for _, id := range s.changing {
		if r := s.ranges[id]; r != nil && r.state == rangeResident {
			s.install(id, r.next)
		}
	}
	s.changing = s.changing[:0]
	s.evict(maxResidents)
}

// install replaces the tree of a resident range. The caller holds mu, as for the following methods.
func (s *residentSet) install(id rangeID, tree rangetree.Tree) {
	if tree.Bytes() > maxTreeBytes {
		s.remove(id)
		return
	}
	r := s.ranges[id]
	s.bytes += tree.Bytes() - r.tree.Bytes()
	r.treeVersion = treeVersion{tree: tree}
}

func (s *residentSet) remove(id rangeID) {
	s.bytes -= s.ranges[id].tree.Bytes()
	delete(s.ranges, id)
}

// evict removes ranges until at most keep remain, and they fit in maxResidentBytes.
func (s *residentSet) evict(keep int) {
	for len(s.ranges) > keep || s.bytes > maxResidentBytes {
		s.remove(s.victim())
	}
}

// victim returns the least recently used of a few ranges.
func (s *residentSet) victim() (oldest rangeID) {
	sampled := 0
	for id, r := range s.ranges { // starts at a random entry
		if sampled == 0 || r.used.Load() < s.ranges[oldest].used.Load() {
			oldest = id
		}
		sampled++
		if sampled == evictionSamples {
			break
		}
	}
	return oldest
}
