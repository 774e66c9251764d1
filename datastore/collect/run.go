package collect

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/internal/runner"
)

// Pace says how often a Schedule takes its steps.
type Pace struct {
	Garbage time.Duration // between checks of the delete queues; 0: 5 s
	Orphans time.Duration // between batches of the search for orphans; 0: 2 s
	Rest    time.Duration // between two searches of all stores; 0: 10 min
	// Soon is the delay of a search after a replica set has changed. Blobs that were in
	// flight to that set were refused, and their copies remain. There are many when disks
	// are full or nodes fail under load. 0: 15 s.
	Soon time.Duration
}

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
		Progress: func() string { return fmt.Sprintf("%d blobs deleted", c.Counters().Garbage) },
	}
}

// A Schedule empties the delete queues, and now and then searches the stores for orphans,
// one after the other. It is valid for one term of leadership.
type Schedule struct {
	c      *Collector
	pace   Pace
	more   bool   // the delete queues have more garbage that is due
	epochs uint64 // the sum of the replica sets' epochs, which changes with any set

	due       time.Time // when the search's next batch is due
	turn      int       // the store that is being searched
	searching bool
	again     bool  // the next search should begin soon
	failure   error // the last error of the current search
	failed    error // the last error of the previous search
}

// Schedule returns the schedule for a node that has just become the leader. Its first
// search begins soon, because a leader that fails leaves copies behind.
func (c *Collector) Schedule(pace Pace) *Schedule {
	pace.defaults()
	return &Schedule{c: c, pace: pace, epochs: c.epochs(), due: time.Now().Add(pace.Soon)}
}

// Step does what is due. A failed search is returned until a later search has succeeded.
func (s *Schedule) Step(ctx context.Context) (err error) {
	now := time.Now()
	s.more, err = s.c.StepGarbage(ctx, now)
	if e := s.c.epochs(); e != s.epochs {
		if soon := now.Add(s.pace.Soon); !s.searching && soon.Before(s.due) {
			s.due = soon
		}
		s.epochs, s.again = e, true
	}
	if !now.Before(s.due) {
		s.due = now.Add(s.search(ctx))
	}
	return errors.Join(err, s.failed)
}

// Pause returns the time until the next step is due.
func (s *Schedule) Pause() time.Duration {
	if s.more {
		return 0
	}
	// A pause that ends just before the search is due would cause a step without work.
	return min(s.pace.Garbage, max(time.Until(s.due), s.pace.Orphans/8))
}

// search examines one batch, and returns the pause before the next.
func (s *Schedule) search(ctx context.Context) time.Duration {
	if !s.searching {
		s.searching, s.again, s.turn = true, false, 0
	}
	stores := s.c.cfg.Stores
	all := stores.All()
	if s.turn >= len(all) {
		s.searching, s.failed, s.failure = false, s.failure, nil
		if s.again || s.failed != nil {
			return s.pace.Soon
		}
		return s.pace.Rest
	}
	if id := all[s.turn]; !stores.Up(id) {
		s.turn++
	} else if done, err := s.c.StepOrphans(ctx, id); err != nil {
		s.turn, s.failure = s.turn+1, fmt.Errorf("search store %d for orphans: %w", id, err)
	} else if done {
		s.turn++
	}
	return s.pace.Orphans
}

func (c *Collector) epochs() (sum uint64) {
	for _, s := range c.cfg.Volume.Sets() {
		sum += uint64(s.Epoch)
	}
	return sum
}
