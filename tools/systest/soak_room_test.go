package systest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The soak measures the disks itself, and asks no server whether they are full.

const (
	// clientMark and balanceMark are how full clients and balancing may make a disk.
	clientMark, balanceMark = 0.92, 0.90
	// sampleLag is how long a disk may refuse writes before a sample shows it as full.
	sampleLag = 3 * time.Second
	// spreadTime is how long the cluster may take to make new space usable, such as that of a returning node.
	spreadTime = time.Minute
	// maxShortShare is the part of a run in which a lack of room may excuse ENOSPC, apart from the
	// events that fill all disks. Beyond it, the run says too little about wrong errors.
	maxShortShare = 0.25
	// maxShortfall is how far the mean fill of a run may be below HAWSER_SOAK_FILL, in percentage points.
	maxShortfall = 3
	// maxSpread is how much the fills of two disks may differ at the end, in percentage points.
	maxSpread = 5
	// quietTime is how long no set may move at the end. Balancing plans at least once in it.
	quietTime = 65 * time.Second
)

// A roomSample is the state of the disks at one time.
type roomSample struct {
	at             time.Time
	used, capacity int64
	percents       []float64 // the fill of each disk
	isShort        bool      // fewer than three nodes have a disk that takes new data
	fits           bool      // the data would leave room if it were spread evenly over the nodes that are not away
	disks          string    // for the log
}

func (r roomSample) percent() float64 { return 100 * float64(r.used) / float64(r.capacity) }

func (r roomSample) spread() float64 { return slices.Max(r.percents) - slices.Min(r.percents) }

func (r roomSample) String() string {
	return fmt.Sprintf("%.1f%% full, spread %.1f, fits %t:%s", r.percent(), r.spread(), r.fits, r.disks)
}

// watchRoom samples the disks of a filled cluster until the events end.
func (s *soak) watchRoom() {
	for s.fill > 0 && s.pause(time.Second) {
		r := s.sampleRoom()
		s.rooms = append(s.rooms, r)
		if len(s.rooms)%30 == 0 {
			s.log("%v", r)
		}
	}
}

// sampleRoom measures the disks. A node that is down for a short time counts, because a write must wait for its return.
func (s *soak) sampleRoom() roomSample {
	r := roomSample{at: time.Now()}
	withRoom := map[*soakNode]bool{}
	var usable int64
	for _, n := range s.live() {
		s.mu.Lock()
		away := n.away
		s.mu.Unlock()
		r.disks += " " + n.name()
		for _, d := range s.disksOf(n) {
			free, err := d.freeBytes()
			if err != nil {
				r.disks += " failed"
				continue
			}
			capacity := d.capacity.Load()
			fill := 1 - float64(free)/float64(capacity)
			r.used += capacity - free
			r.capacity += capacity
			r.percents = append(r.percents, 100*fill)
			r.disks += fmt.Sprintf(" %.1f", 100*fill)
			if away {
				continue
			}
			usable += capacity
			if fill < clientMark {
				withRoom[n] = true
			}
		}
	}
	// Removed files count as free space, except that a crash makes them keep theirs for ten minutes.
	needed := s.ledger.needed()
	if s.hasCrashed.Load() {
		needed = max(needed, r.used)
	}
	r.fits = float64(needed) < balanceMark*float64(usable)
	r.isShort = len(withRoom) < 3
	return r
}

// areAllFull reports whether an event had filled all disks at a time, or had just done so.
func (s *soak) areAllFull(at time.Time) bool {
	return slices.ContainsFunc(s.full, func(w window) bool { return at.After(w.from.Add(-guestClock)) && at.Before(w.to) })
}

// isShort reports whether the cluster was right to lack room at a time, without an event that filled all disks. That
// takes both full disks and data that does not fit.
func (s *soak) isShort(at time.Time) bool {
	within := func(r roomSample, d time.Duration) bool {
		return at.After(r.at.Add(-sampleLag-guestClock)) && at.Before(r.at.Add(d)) && !s.areAllFull(r.at)
	}
	wereFull := slices.ContainsFunc(s.rooms, func(r roomSample) bool { return r.isShort && within(r, freeSpaceDelay) })
	return wereFull && slices.ContainsFunc(s.rooms, func(r roomSample) bool { return !r.fits && within(r, spreadTime) })
}

// checkNoSpaceErrors checks that a writer got ENOSPC only while the cluster had no room.
func (s *soak) checkNoSpaceErrors(writer string, times []time.Time) {
	var whileAllFull, whileShort, wrong int
	var shown time.Time
	for _, at := range times {
		if s.areAllFull(at) {
			whileAllFull++
			continue
		}
		if s.isShort(at) {
			whileShort++
			continue
		}
		wrong++
		if at.Sub(shown) < 10*time.Second {
			continue
		}
		shown = at
		s.t.Errorf("%s got ENOSPC at %s, although the data fitted", writer, at.UTC().Format("15:04:05.000"))
		for _, r := range s.rooms {
			if r.at.Sub(at).Abs() < sampleLag {
				s.t.Logf("%s: %v", r.at.UTC().Format("15:04:05.000"), r)
			}
		}
	}
	s.t.Logf("%s got ENOSPC %d times while an event filled all disks, %d times while the data did not fit, and %d times wrongly",
		writer, whileAllFull, whileShort, wrong)
}

// unixTimes converts the nanoseconds of a client's clock.
func unixTimes(nanoseconds []int64) (times []time.Time) {
	for _, n := range nanoseconds {
		times = append(times, time.Unix(0, n))
	}
	return times
}

// halvesRefused returns the times at which a client got ENOSPC for the half of a file.
func (s *soak) halvesRefused(k *soakClient) (times []time.Time) {
	for field := range strings.FieldsSeq(k.run(time.Minute, "touch /tmp/halves.full; cat /tmp/halves.full")) {
		nanoseconds, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			s.t.Fatal(err)
		}
		times = append(times, time.Unix(0, nanoseconds))
	}
	return times
}

// checkRoom checks that the disks were as full as wanted, and that a lack of room would not have excused ENOSPC
// for much of the run.
func (s *soak) checkRoom(lasted time.Duration) {
	var full, short time.Duration
	for since := time.Duration(0); since < lasted; since += time.Second {
		switch at := s.began.Add(since); {
		case s.areAllFull(at):
			full += time.Second
		case s.isShort(at):
			short += time.Second
		}
	}
	s.t.Logf("ENOSPC was allowed for %v after events filled all disks, and for another %v in which the cluster lacked room", full, short)
	if short.Seconds() > maxShortShare*lasted.Seconds() {
		s.t.Errorf("the cluster lacked room for %v of %v, so wrong errors would have gone unnoticed", short, lasted.Round(time.Second))
	}
	var percents []float64
	var mean float64
	for _, r := range s.rooms {
		if !s.areAllFull(r.at) {
			percents = append(percents, r.percent())
			mean += r.percent()
		}
	}
	mean /= float64(len(percents))
	s.t.Logf("the disks were %.1f%% full on average, and from %.1f%% to %.1f%%", mean, slices.Min(percents), slices.Max(percents))
	if mean < float64(s.fill-maxShortfall) {
		s.t.Errorf("the disks were not kept at %d%%", s.fill)
	}
}

// awaitEven waits until the disks are even and no set has moved for quietTime.
func (s *soak) awaitEven() error {
	isEven := func() error {
		if r := s.sampleRoom(); r.spread() > maxSpread {
			return fmt.Errorf("the disks are uneven: %v", r)
		}
		return s.nothingMoves()
	}
	return s.until(recoveryLimit, "the disks to be even and at rest", func() error {
		if err := isEven(); err != nil {
			return err
		}
		before := strings.Count(s.logs(), "moving replica set")
		s.pause(quietTime)
		if begun := strings.Count(s.logs(), "moving replica set") - before; begun > 0 {
			return fmt.Errorf("%d moves began within %v", begun, quietTime)
		}
		if err := isEven(); err != nil {
			return err
		}
		s.log("no set has moved for %v: %v", quietTime, s.sampleRoom())
		return nil
	})
}
