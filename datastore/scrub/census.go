package scrub

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// A store that returns to an earlier state, alone or with its whole machine, is consistent in
// itself. Only the volumes' metadata knows of the copies that it has lost. A census compares the
// two lists of keys, without reading any blob, and restores what is missing. It runs at each start,
// and whenever the store may have changed unobserved. After an ordinary crash it finds nothing,
// because a copy is durable before the metadata refers to it.
//
// The store and the volume each keep a sum of the hashes of their keys. If the sums are equal, so are
// the lists, and the census reads neither. That needs no trust in how the store was stopped. An orphan
// or an uncommitted write makes the sums differ too, which only costs the listing of that volume.

// A Completeness says whether a store has all the copies that it should have.
type Completeness string

// The results of a census.
const (
	Complete   Completeness = ""
	Unverified Completeness = "unverified" // the census has not finished, and has missed nothing so far
	Incomplete Completeness = "incomplete" // copies are missing
)

const (
	censusPage = 1024
	// censusRetry is the pause after a step that failed, usually for lack of a leader.
	censusRetry = 250 * time.Millisecond
	// censusTimeout bounds a step's wait for the metadata, which keeps the other work waiting. It
	// must leave the Catalog the time to find that a group is unavailable.
	censusTimeout = 30 * time.Second
)

// A census is the progress of one comparison. Only Run uses it.
type census struct {
	request uint64            // the value of Runner.requested that it answers
	listed  bool              // groups is set
	groups  []cluster.GroupID // left in this round
	after   cluster.BlobKey   // the position in groups[0]; zero before its first step
	suspect []cluster.BlobKey // seem to be missing, and are checked before the next page

	again    []cluster.GroupID // need another round
	restored uint64
	rounds   int
	began    time.Time // of this round
	next     time.Time // when it may take its next step
}

// Recount starts a new census. It does not block.
func (r *Runner) Recount() {
	r.mu.Lock()
	r.requested++
	r.mu.Unlock()
	r.wake.Notify()
}

// Completeness returns what the census has found. It does not block.
func (r *Runner) Completeness() Completeness {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.state.Incomplete:
		return Incomplete
	case r.answered != r.requested:
		return Unverified
	}
	return Complete
}

// Counting reports whether the latest census has yet to go through all groups once. It does not block.
func (r *Runner) Counting() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.answered != r.requested
}

// takeCensus takes the census's next step, and reports whether one was due.
func (r *Runner) takeCensus(ctx context.Context, now time.Time) bool {
	r.mu.Lock()
	request := r.requested
	r.mu.Unlock()
	c := &r.census
	if c.request != request {
		*c = census{request: request, next: now, began: now}
	}
	if c.next.IsZero() || now.Before(c.next) {
		return false
	}
	var err error
	switch {
	case !c.listed:
		err = r.listGroups(ctx)
	case len(c.suspect) > 0:
		err = r.restoreSuspect(ctx)
	case len(c.groups) > 0:
		err = r.comparePage(ctx)
	default:
		r.endRound(now)
	}
	if err != nil {
		r.cfg.Logger.Debug("failed to look for missing copies; will retry", "store", uint32(r.cfg.ID), "err", err)
		c.next = time.Now().Add(censusRetry)
	}
	return true
}

// untilCensus shortens a pause so that it ends when the census is due.
func (r *Runner) untilCensus(pause time.Duration) time.Duration {
	if r.census.next.IsZero() {
		return pause
	}
	return min(pause, max(0, time.Until(r.census.next)))
}

func (r *Runner) listGroups(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, censusTimeout)
	defer cancel()
	if err := r.Sync(ctx); err != nil {
		return err
	}
	r.census.groups, r.census.listed = r.cfg.Catalog.Groups(), true
	return nil
}

// comparePage looks for the next copies of the current group in the store.
func (r *Runner) comparePage(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, censusTimeout)
	defer cancel()
	c := &r.census
	after := c.after
	var want []Want
	var complete bool
	var err error
	if after == (cluster.BlobKey{}) {
		// The node's replica may have gone back with the store. A fresh lookup brings it up to date.
		after.Group = c.groups[0]
		_, _, err = r.cfg.Catalog.Lookup(ctx, r.cfg.ID, after, true)
		complete = err == nil && r.Scrubber.sumsAgree(ctx, after.Group)
	}
	if err == nil && !complete {
		want, err = r.cfg.Catalog.List(ctx, r.cfg.ID, after, censusPage)
	}
	if errors.Is(err, ErrGroupUnavailable) {
		c.repeat(after.Group)
	} else if err != nil {
		return err
	}
	if c.suspect, err = r.Scrubber.absent(want, after); err != nil {
		return err
	}
	if len(want) == censusPage {
		c.after = want[len(want)-1].Key
	} else {
		c.groups, c.after = c.groups[1:], cluster.BlobKey{}
	}
	return nil
}

// sumTries is how often the sums are compared while the store is being written to.
const sumTries = 8

// sumsAgree reports whether the sums prove that the store has all its copies of a group. It leaves
// errors to the listing that follows.
func (s *Scrubber) sumsAgree(ctx context.Context, g cluster.GroupID) bool {
	store, isLog := s.cfg.Store.(logStore)
	catalog, sums := s.cfg.Catalog.(SummingCatalog)
	if !isLog || !sums {
		return false
	}
	var lastWant, lastHave uint64
	for range sumTries {
		want, known, err := catalog.KeySum(ctx, s.cfg.ID, g)
		if err != nil || !known {
			return false
		}
		have, err := store.KeySum(g)
		switch {
		case err != nil:
			return false
		case have == want:
			return true
		case have == lastHave && want == lastWant:
			return false
		}
		lastWant, lastHave = want, have
	}
	return false
}

func (c *census) repeat(g cluster.GroupID) {
	if !slices.Contains(c.again, g) {
		c.again = append(c.again, g)
	}
}

// absent returns the keys of those wanted copies that the store does not list. All follow after.
func (s *Scrubber) absent(want []Want, after cluster.BlobKey) (keys []cluster.BlobKey, _ error) {
	for len(want) > 0 {
		stored, err := s.cfg.Store.ListAll(after, censusPage)
		if err != nil {
			return nil, err
		}
		after = maxKey
		if len(stored) == censusPage {
			after = stored[len(stored)-1].Key
		}
		for ; len(want) > 0 && Compare(want[0].Key, after) <= 0; want = want[1:] {
			for len(stored) > 0 && Compare(stored[0].Key, want[0].Key) < 0 {
				stored = stored[1:]
			}
			listed := len(stored) > 0 && stored[0].Key == want[0].Key
			if !listed && !want[0].Stranded {
				keys = append(keys, want[0].Key)
			}
		}
	}
	return keys, nil
}

// restoreSuspect confirms that the next suspect copy is missing, and restores it.
func (r *Runner) restoreSuspect(ctx context.Context) error {
	c := &r.census
	key := c.suspect[0]
	res, err := r.Check(ctx, c.suspect[:1])
	if res.Missing > 0 && r.setIncomplete(true) {
		r.cfg.Logger.Error("disk lacks copies that it has acknowledged, as after a return to a snapshot; restoring them",
			event.Disk.Attr(), "store", uint32(r.cfg.ID))
	}
	if err != nil {
		return err
	}
	if res.Failed+res.Uncompared > 0 {
		c.repeat(key.Group)
	}
	c.restored += res.Repaired
	c.suspect = c.suspect[1:]
	return nil
}

// endRound publishes the result, and schedules another round for the groups that need one. A copy
// may be lost permanently, so those rounds take at most a tenth of the time.
func (r *Runner) endRound(now time.Time) {
	c := &r.census
	// A store that has lost copies has probably lost those of a group that did not answer too.
	if len(c.again) == 0 && r.setIncomplete(false) {
		r.cfg.Logger.Info("disk has all its copies again", event.Repair.Attr(), "store", uint32(r.cfg.ID), "restored", c.restored)
	}
	r.mu.Lock()
	r.answered = c.request
	r.mu.Unlock()
	c.groups, c.again, c.next = c.again, nil, time.Time{}
	if len(c.groups) > 0 {
		pause := max(wait.Backoff{First: time.Second, Max: faultPause}.Delay(c.rounds), 10*now.Sub(c.began))
		c.next = now.Add(min(pause, r.Retry))
		c.began = c.next
		c.rounds++
	}
}

// setIncomplete saves the finding at once, so that a restart does not hide it. It reports whether
// that is a change.
func (r *Runner) setIncomplete(incomplete bool) bool {
	r.mu.Lock()
	changed := r.state.Incomplete != incomplete
	r.state.Incomplete, r.dirty = incomplete, r.dirty || changed
	r.mu.Unlock()
	if changed {
		r.keep(true)
	}
	return changed
}
