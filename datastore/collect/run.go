package collect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/runner"
)

// Pace says how often a Schedule takes its steps.
type Pace struct {
	Garbage time.Duration // between checks of the delete queues; 0: 5 s
	Orphans time.Duration // between bursts of the search for orphans; 0: 2 s
	Rest    time.Duration // least time between two routine searches of all stores; 0: 10 min
	// Soon is the delay of a search after a replica set has changed. Blobs that were in
	// flight to that set were refused, and their copies remain. There are many when disks
	// are full or nodes fail under load. 0: 15 s.
	Soon time.Duration
}

const (
	// A burst has at most maxBurst batches, and begins none after Pace.Orphans/burstShare.
	maxBurst   = 64
	burstShare = 4
	// copiesPerCommit is how many copies each commit entitles the search to examine, beyond what it
	// may for an idle volume. That costs a small part of what the commit did.
	copiesPerCommit = 8
	// bookmarkEvery is the number of full batches between two bookmarks. A shorter search commits nothing.
	bookmarkEvery = 256
	// bookmarkTimeout bounds the saving of a bookmark, for which the delete queues wait.
	bookmarkTimeout = 5 * time.Second
)

func (p *Pace) defaults() {
	for d, def := range map[*time.Duration]time.Duration{
		&p.Garbage: 5 * time.Second, &p.Orphans: 2 * time.Second, &p.Rest: 10 * time.Minute, &p.Soon: 15 * time.Second,
	} {
		if *d == 0 {
			*d = def
		}
	}
}

// Run collects while lead reports that this node leads the volume's group, until ctx ends.
// It logs failures. Use a Schedule to handle them in another way.
func (c *Collector) Run(ctx context.Context, lead func() bool, pace Pace) {
	runner.New(c.cfg.Logger.With("group", c.cfg.Group)).Run(ctx, c.Job(lead, pace))
}

// Job returns what Run does as a job for a node's runner.
func (c *Collector) Job(lead func() bool, pace Pace) runner.Job {
	pace.defaults()
	var s *Schedule
	return runner.Job{
		Name: "garbage collection", Leads: lead, Every: pace.Garbage,
		Steady:   true, // a backoff would delay the delete queues, and the search that ends a failure
		Begin:    func() { s = c.Schedule(pace) },
		Step:     func(ctx context.Context) error { return s.Step(ctx) },
		Pause:    func() time.Duration { return s.Pause() },
		Progress: c.progress,
	}
}

func (c *Collector) progress() string {
	text := fmt.Sprintf("%d blobs deleted", c.Counters().Garbage)
	if search := c.searching.Load(); search != nil {
		text += "; " + *search
	}
	return text
}

// A Bookmark is the position of a search for orphans. A wrong one only leaves orphans to the next search.
type Bookmark struct {
	Store cluster.StoreID `json:"store"`
	After cluster.BlobKey `json:"after"`
}

// Bookmarks keeps a Bookmark where the volume's next leader finds it. The zero Bookmark stands for none.
type Bookmarks interface {
	Load() Bookmark
	Save(context.Context, Bookmark) error
}

// A Schedule empties the delete queues, and now and then searches the stores for orphans,
// one after the other. It is valid for one term of leadership.
//
// A search runs in bursts, so that it ends within hours even for tens of millions of blobs. The rest after it is
// longer by the time that the bursts have saved, unless the volume changes meanwhile. So an idle volume costs one
// batch per Pace.Orphans at most, on average. A long search saves its position after every 256,000 copies, and the
// next leader continues from there. "hawser jobs" shows it as "orphan search".
type Schedule struct {
	c      *Collector
	pace   Pace
	more   bool   // more garbage or more sweeps are due
	epochs uint64 // the last value of Volume.SetChanges

	due       time.Time     // when the search's next burst is due
	route     *route        // of the current search; a pointer keeps Schedule comparable
	saved     time.Duration // by bursts, and not yet made up for
	applied   uint64        // the commits up to this index have been deducted from saved
	searching bool
	again     bool  // the next search should begin soon
	failure   error // the last error of the current search
	failed    error // the last error of the previous search
}

// A route has the stores that a search visits.
type route struct {
	left    []cluster.StoreID        // the store that is being searched, and those after it
	members map[cluster.StoreID]bool // of the replica sets, when the search began
	stores  int                      // on the whole route
	// began and marked are Counters.Listed at the beginning and at the last bookmark.
	began, marked uint64
}

// Schedule returns the schedule for a node that has just become the leader. Its first
// search begins soon, because a leader that fails leaves copies behind.
func (c *Collector) Schedule(pace Pace) *Schedule {
	pace.defaults()
	c.inherit()
	c.searching.Store(nil)
	return &Schedule{c: c, pace: pace, epochs: c.cfg.Volume.SetChanges(), due: time.Now().Add(pace.Soon)}
}

// Step does what is due. A failed search is returned until a later search has succeeded.
func (s *Schedule) Step(ctx context.Context) (err error) {
	now := time.Now()
	s.more, err = s.c.StepGarbage(ctx, now)
	s.c.reviewHeld(ctx, s.pace.Soon)
	if s.c.stepSweeps(ctx, s.pace) {
		s.more = true
	}
	if s.catchUp(ctx) {
		s.more = true
	}
	if e := s.c.cfg.Volume.SetChanges(); e != s.epochs {
		if soon := now.Add(s.pace.Soon); !s.searching && soon.Before(s.due) {
			s.due = soon
		}
		s.epochs, s.again = e, true
	}
	if !now.Before(s.due) {
		pause := s.search(ctx)
		s.due = time.Now().Add(pause)
	}
	return errors.Join(err, s.failed)
}

// catchUp runs one burst of the search of the stores that have missed deletions and are up again. It reports
// whether the next burst is due at once, which it is for a full store.
func (s *Schedule) catchUp(ctx context.Context) (more bool) {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	end := time.Now().Add(s.pace.Orphans / burstShare)
	for _, id := range s.c.Behind() {
		for n := 0; s.c.cfg.Stores.Up(id); n++ {
			if n == maxBurst || !time.Now().Before(end) {
				return s.c.cfg.Inspector.Full(id)
			}
			done, err := s.c.StepOrphans(ctx, id)
			if err != nil {
				s.c.cfg.Logger.Debug("failed to search a disk that has missed deletions", "store", id, "err", err)
				return false
			}
			if done {
				break
			}
		}
	}
	return false
}

// Pause returns the time until the next step is due.
func (s *Schedule) Pause() time.Duration {
	if s.more {
		return 0
	}
	// A pause that ends just before the search is due would cause a step without work.
	return min(s.pace.Garbage, max(time.Until(s.due), s.pace.Orphans/8))
}

// search runs one burst unless it must rest longer, and returns the pause before the next.
func (s *Schedule) search(ctx context.Context) time.Duration {
	if !s.searching {
		if rest := s.extendRest(); rest > 0 {
			return rest
		}
		s.begin()
	}
	end := time.Now().Add(s.pace.Orphans / burstShare)
	for n := 1; len(s.route.left) > 0; n++ {
		hurry := s.examine(ctx)
		if !hurry || n == maxBurst || !time.Now().Before(end) || ctx.Err() != nil {
			s.notePosition(ctx)
			return s.pace.Orphans
		}
		s.saved += s.pace.Orphans
	}
	s.c.searching.Store(nil)
	s.c.saveBookmark(ctx, Bookmark{})
	s.searching, s.failed, s.failure = false, s.failure, nil
	if s.again || s.failed != nil {
		return s.pace.Soon
	}
	return s.pace.Rest
}

// extendRest returns a further pause that makes up for the last search's bursts, or 0 if none is
// due. Commits shorten it, and a reason to expect orphans ends it.
func (s *Schedule) extendRest() time.Duration {
	if s.again || s.saved <= 0 {
		return 0
	}
	applied := s.c.cfg.Volume.Applied()
	perCommit := s.pace.Orphans * copiesPerCommit / time.Duration(s.c.cfg.Batch)
	s.saved -= time.Duration(applied-s.applied) * perCommit
	s.applied = applied
	if s.saved <= 0 {
		return 0
	}
	for id := range s.c.missed {
		if s.c.cfg.Stores.Up(id) {
			return 0
		}
	}
	rest := min(s.saved, s.pace.Rest)
	s.saved -= rest
	return rest
}

// begin starts a search. The members of the volume's sets come first, because in a large cluster
// most other stores have nothing.
func (s *Schedule) begin() {
	s.searching, s.again, s.saved, s.applied = true, false, 0, s.c.cfg.Volume.Applied()
	clear(s.c.missed)
	first, listed := s.route == nil, s.c.listed.Load()
	s.route = &route{members: map[cluster.StoreID]bool{}, began: listed, marked: listed}
	for _, set := range s.c.cfg.Volume.DistinctSets() {
		for _, id := range set.Members {
			s.route.members[id] = true
		}
	}
	var members, others []cluster.StoreID
	for _, id := range s.c.cfg.Stores.All() {
		if s.route.members[id] {
			members = append(members, id)
		} else {
			others = append(others, id)
		}
	}
	s.route.left = slices.Concat(members, others)
	s.route.stores = len(s.route.left)
	if first {
		s.resume(s.c.cfg.Bookmarks.Load())
	}
}

// resume skips what an earlier leader has searched. That leader may have left copies there when it failed,
// so a whole search follows.
func (s *Schedule) resume(b Bookmark) {
	if i := slices.Index(s.route.left, b.Store); i >= 0 {
		clear(s.c.next)
		s.c.next[b.Store] = b.After
		s.route.left = s.route.left[i:]
		s.again = true
	}
}

// notePosition publishes the search's progress, and saves a bookmark if one is due.
func (s *Schedule) notePosition(ctx context.Context) {
	r, listed := s.route, s.c.listed.Load()
	if len(r.left) == 0 {
		return
	}
	text := fmt.Sprintf("searched %d of %d disks and %d copies for orphans", r.stores-len(r.left), r.stores, listed-r.began)
	s.c.searching.Store(&text)
	if listed-r.marked >= bookmarkEvery*uint64(s.c.cfg.Batch) {
		r.marked = listed
		s.c.saveBookmark(ctx, Bookmark{Store: r.left[0], After: s.c.next[r.left[0]]})
	}
}

// saveBookmark only logs a failure, because a volume without room for metadata must still be searched.
func (c *Collector) saveBookmark(ctx context.Context, b Bookmark) {
	if c.cfg.Bookmarks.Load() == b {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, bookmarkTimeout)
	defer cancel()
	if err := c.cfg.Bookmarks.Save(ctx, b); err != nil {
		c.cfg.Logger.Debug("failed to save the position of the search for orphans", "err", err)
	}
}

// examine searches the next batch, and reports whether the burst may go on. It ends at a failure,
// and at a store that has nothing to do with the volume, so that many volumes do not flood the
// cluster with vain requests.
func (s *Schedule) examine(ctx context.Context) (hurry bool) {
	id, listed := s.route.left[0], s.c.listed.Load()
	if !s.c.cfg.Stores.Up(id) {
		s.c.missed[id] = true
		s.route.left = s.route.left[1:]
		return s.route.members[id]
	}
	done, err := s.c.StepOrphans(ctx, id)
	if done || err != nil {
		s.route.left = s.route.left[1:]
	}
	if err != nil {
		s.failure = fmt.Errorf("search disk %d for orphans: %w", id, err)
		return false
	}
	return s.route.members[id] || s.c.listed.Load() > listed
}
