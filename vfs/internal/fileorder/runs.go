package fileorder

const (
	// MaxAhead is the most files that are loaded ahead of a reader.
	MaxAhead = 32
	// A directory remembers one read for every filesPerVisit of its files, up to maxVisits. That many
	// readers can take turns, and a random read rarely follows one of the remembered reads.
	filesPerVisit = 8
	maxVisits     = 256
	// A run is proven once the odds against its arising by chance are provenOdds to one.
	provenOdds = 1 << 21
	// maxStep is how far a proven run may advance with one read. Its reader sends no READ for a file that is
	// empty, forbidden or in the client's cache, and the threads of a pool overtake each other.
	maxStep = 4
)

// A run is a series of one user's reads of files that follow each other in an order.
type run struct {
	last   int32 // the position of the latest file
	length int32 // up to MaxAhead; 0 once a later visit has continued the run
	ahead  int32 // the position after the files that were planned
}

// A visit is a read of the start of a file.
type visit struct {
	number uint64 // tracker.reads at its time
	user   uint32
	runs   [orders]run // that end with it
}

// A tracker finds the runs in an indexed directory.
type tracker struct {
	*Index
	visits []visit
	reads  uint64
	latest int   // the slot of the latest visit
	proven int32 // the length of a proven run
}

func newTracker(x *Index) *tracker {
	visits := min(max(len(x.entries)/filesPerVisit, 1), maxVisits)
	t := &tracker{Index: x, visits: make([]visit, visits), proven: 1}
	for odds := 1; odds < provenOdds; odds *= max(len(x.entries)/visits, filesPerVisit) {
		t.proven++
	}
	return t
}

// add records a read. It returns nil if the file is not in the index, or the read repeats the previous read.
func (t *tracker) add(r Read) *visit {
	positions, ok := t.find(r.Ino)
	if !ok {
		return nil
	}
	previous := &t.visits[t.latest]
	sameFile := previous.runs[listed].length > 0 && previous.runs[listed].last == positions[listed]
	if sameFile && previous.user == r.User {
		return nil
	}
	// A proven run keeps its slot, so that a fast reader does not displace the readers that wait.
	v, slot := visit{user: r.User}, -1
	for o := range orders {
		var before run
		if i := t.predecessor(r.User, o, positions[o]); i >= 0 {
			before = t.visits[i].runs[o]
			t.visits[i].runs[o].length = 0
			if before.length >= t.proven {
				slot = i
			}
		}
		v.runs[o] = run{last: positions[o], length: min(before.length+1, MaxAhead), ahead: max(before.ahead, positions[o]+1)}
	}
	if slot < 0 {
		slot = t.oldest()
	}
	t.reads++
	v.number = t.reads
	t.visits[slot], t.latest = v, slot
	return &t.visits[slot]
}

// predecessor returns the slot with the longest run that a user's read of a position continues, or -1.
func (t *tracker) predecessor(user uint32, o order, position int32) int {
	slot, longest := -1, int32(0)
	for i := range t.visits {
		r := &t.visits[i].runs[o]
		step := position - r.last
		skips := r.length >= t.proven && step > 1 && step <= maxStep
		if (step == 1 || skips) && t.visits[i].user == user && r.length > longest {
			slot, longest = i, r.length
		}
	}
	return slot
}

func (t *tracker) oldest() (slot int) {
	for i := range t.visits {
		if t.visits[i].number < t.visits[slot].number {
			slot = i
		}
	}
	return slot
}

// next returns the files to load after a visit, so that at most limit files are ahead of its reader.
// The window grows with the run, and advances by at least a quarter at a time.
func (t *tracker) next(v *visit, limit int32) []Entry {
	o := listed
	if v.runs[sorted].length > v.runs[listed].length {
		o = sorted
	}
	r, end := &v.runs[o], int32(len(t.entries))
	window := min(2*r.length, limit)
	from, to := r.ahead, min(r.last+1+window, end)
	worthwhile := to == end || to-from >= window/4
	if r.length < t.proven || from >= to || !worthwhile {
		return nil
	}
	r.ahead = to
	return t.between(o, from, to)
}
