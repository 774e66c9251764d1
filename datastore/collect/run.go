package collect

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// Pace says how often Run takes its steps.
type Pace struct {
	Garbage time.Duration // between looks at the delete queues; 0: 5 s
	Orphans time.Duration // between batches of the search for orphans; 0: 2 s
	Rest    time.Duration // between two searches of all stores; 0: 10 min
	// Soon is how long after a change of the replica sets they are searched. What was
	// on its way to one that changed was refused, and its copies were left: many,
	// where disks are full or nodes fail under load. 0: 15 s.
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

// Run collects while lead reports that this node leads the volume's group,
// until ctx ends.
func (c *Collector) Run(ctx context.Context, lead func() bool, pace Pace) {
	pace.defaults()
	garbage := wait.Tick(pace.Garbage)
	s := search{timer: time.NewTimer(pace.Rest / 10), pace: pace}
	defer s.timer.Stop()
	epochs := c.epochs()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-garbage:
			for lead() {
				more, err := c.StepGarbage(ctx, now)
				if err != nil {
					c.cfg.Logger.Debug("failed to collect garbage", "group", c.cfg.Group, "err", err)
				}
				if !more || err != nil {
					break
				}
				now = time.Now()
			}
			garbage = wait.Tick(pace.Garbage)
			if !lead() {
				continue
			}
			if e := c.epochs(); e != epochs {
				epochs = e
				s.hurry()
			}
		case <-s.timer.C:
			s.step(ctx, c, lead())
		}
	}
}

// epochs returns a number that is another one once a replica set has changed.
func (c *Collector) epochs() (sum uint64) {
	for _, s := range c.cfg.Volume.Sets() {
		sum += uint64(s.Epoch)
	}
	return sum
}

// A search goes over all stores, one after the other, for orphans, and rests.
type search struct {
	timer *time.Timer // of the next step
	pace  Pace
	turn  int  // which store is searched
	going bool // it does not rest
	again bool // there is a reason to search once more, soon
}

// hurry has a search begin soon, after the one that is going.
func (s *search) hurry() {
	if !s.again && !s.going {
		s.timer.Reset(s.pace.Soon)
	}
	s.again = true
}

func (s *search) step(ctx context.Context, c *Collector, lead bool) {
	if !lead { // it begins soon after this node does: a leader that fails leaves copies, too
		s.turn, s.going = 0, false
		s.timer.Reset(s.pace.Soon)
		return
	}
	if !s.going {
		s.going, s.again = true, false
	}
	all := c.cfg.Stores.All()
	if s.turn >= len(all) {
		s.turn, s.going = 0, false
		if s.again {
			s.timer.Reset(s.pace.Soon)
		} else {
			s.timer.Reset(s.pace.Rest)
		}
		return
	}
	if id := all[s.turn]; !c.cfg.Stores.Up(id) {
		s.turn++
	} else if done, err := c.StepOrphans(ctx, id); done || err != nil {
		s.turn++
		if err != nil {
			c.cfg.Logger.Debug("failed to collect orphaned blobs", "group", c.cfg.Group, "store", id, "err", err)
		}
	}
	s.timer.Reset(s.pace.Orphans)
}
