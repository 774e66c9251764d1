package timekeeper

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/leaseclock"
)

const (
	// Interval is the time between two comparisons of the clocks.
	Interval = 5 * time.Second
	// tolerance is the largest difference between two times that agree. It is far below the
	// shortest delay that protects data, store.free_delay by default.
	tolerance = 10 * time.Second
	// maxWait is the longest that a jump must last.
	maxWait = 24 * time.Hour
	// maxStampWait is the longest that a forward jump must last before Now follows it.
	maxStampWait = 10 * time.Minute
	// shortOutage is how far a starting node's clocks may be past its record without a wait.
	shortOutage = 15 * time.Minute
)

// An offset is a time of day minus the monotonic clock. It is constant while that time runs steadily.
type offset = time.Duration

// A Clock holds a node's times. It is safe for concurrent use.
type Clock struct {
	machine func() cluster.Time

	// These copy offsets of the state below, for readers that take no lock.
	nowOffset, confirmedOffset atomic.Int64

	mu        sync.Mutex
	now       offset
	confirmed offset
	nowJump   jump
	heldJump  jump // from confirmed to now
	settled   bool // now has come from a majority or from another node, and no longer follows the machine
	known     bool // confirmed has come from a record, a majority or another node
	resumed   bool // a majority has been heard since the start
	compared  time.Duration
	last      round
	saved     cluster.Time // Confirmed in the record
}

// New returns a clock without a history. machine reads the machine's time of day, and may be nil.
func New(machine func() cluster.Time) *Clock {
	if machine == nil {
		machine = func() cluster.Time { return cluster.Time(time.Now().UnixNano()) }
	}
	c := &Clock{machine: machine, compared: leaseclock.Now()}
	c.update(round{})
	return c
}

func timeAt(o offset) cluster.Time { return cluster.Time(leaseclock.Now() + o) }

func offsetOf(t cluster.Time) offset { return time.Duration(t) - leaseclock.Now() }

func agree(a, b time.Duration) bool { return (a - b).Abs() <= tolerance }

// Now returns the time for stamps and deadlines.
func (c *Clock) Now() cluster.Time {
	machine, steady := c.machine(), timeAt(offset(c.nowOffset.Load()))
	if agree(time.Duration(machine), time.Duration(steady)) {
		return machine
	}
	return steady
}

// Confirmed returns a time that has certainly come. Data may be deleted only if it is due by then.
func (c *Clock) Confirmed() cluster.Time {
	return min(c.Now(), timeAt(offset(c.confirmedOffset.Load())))
}

// A round is the result of one comparison of the clocks.
type round struct {
	samples []sample // of the other nodes that have answered
	quorum  bool     // they and this node include a majority of the voters
	// A majority of the machines' clocks have reached low, and a majority have not passed high.
	low, high offset
}

// update moves the times as a round allows.
func (c *Clock) update(r round) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The time of a suspension or a stall does not count towards a jump, which nobody has watched then.
	previous := c.compared
	c.compared = leaseclock.Now()
	watched := min(c.compared-previous, 2*Interval)

	own := offsetOf(c.machine())
	machines := []offset{own}
	for _, s := range r.samples {
		machines = append(machines, s.machine)
	}
	r.low, r.high = medians(machines)
	c.last = r
	if c.settled {
		c.followNow(watched)
	} else {
		c.settleNow(own)
	}
	c.followConfirmed(watched)
	c.publish()
}

// medians returns the lower and the upper median of a list that is not empty.
func medians(list []offset) (low, high offset) {
	slices.Sort(list)
	return list[(len(list)-1)/2], list[len(list)/2]
}

// nearest returns the offset nearest to o that a majority of the clocks do not contradict.
func (r *round) nearest(o offset) offset { return min(max(o, r.low), r.high) }

// settleNow chooses Now after a start.
func (c *Clock) settleNow(own offset) {
	var others []offset
	for _, s := range c.last.samples {
		if s.hasNow {
			others = append(others, s.now)
		}
	}
	if len(others) > 0 {
		_, c.now = medians(others)
		c.settled = true
		return
	}
	c.now = c.last.nearest(own)
	if c.known {
		c.now = max(c.now, c.confirmed)
	}
	c.settled = c.last.quorum && agree(c.last.low, c.last.high)
}

// followNow moves Now towards the majority's clocks.
func (c *Clock) followNow(watched time.Duration) {
	if !c.last.quorum {
		return
	}
	target := c.last.nearest(c.now)
	followedByOther := slices.ContainsFunc(c.last.samples, func(s sample) bool { return s.hasNow && agree(s.now, target) })
	takenBack := target < c.now && target >= c.confirmed-tolerance
	switch {
	case agree(target, c.now), followedByOther, takenBack:
		c.now, c.nowJump = target, jump{}
	case target > c.now:
		c.now += c.nowJump.observe(target-c.now, watched, maxStampWait)
	default:
		c.now += c.nowJump.observe(target-c.now, watched, maxWait)
	}
}

// followConfirmed moves Confirmed towards the latest time that both Now and the majority's clocks have reached.
func (c *Clock) followConfirmed(watched time.Duration) {
	for _, s := range c.last.samples {
		if s.hasConfirmed && (!c.known || s.confirmed > c.confirmed) {
			c.heldJump.Size = max(0, c.heldJump.Size-(s.confirmed-c.confirmed)) // that part needs no more waiting
			c.confirmed, c.known = s.confirmed, true
		}
	}
	target, immediate := min(c.now, c.last.low), tolerance
	if !c.resumed {
		immediate = shortOutage
	}
	switch {
	case !c.known:
		c.confirmed, c.known = target, c.last.quorum
	case !c.last.quorum:
	case target-c.confirmed <= immediate:
		c.confirmed, c.heldJump = max(c.confirmed, target), jump{}
	default:
		c.confirmed += c.heldJump.observe(target-c.confirmed, watched, maxWait)
	}
	c.confirmed = min(c.confirmed, c.now)
	c.resumed = c.resumed || c.last.quorum
}

// publish makes the times visible. Clocks that are behind hold Confirmed back only while they are.
func (c *Clock) publish() {
	c.nowOffset.Store(int64(c.now))
	c.confirmedOffset.Store(int64(min(c.confirmed, c.last.low)))
}

// accept ends all waiting, because the administrator vouches for the clocks of the last round.
// The other nodes follow when they next compare theirs with this one.
func (c *Clock) accept() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.last.quorum:
		return cluster.EAGAIN.Errorf("too few nodes answer: a majority of the voters must be up and connected")
	case !agree(c.last.low, c.last.high):
		return cluster.ECONFLICT.Errorf("no majority of the clocks agree: correct those that `hawser health` names first")
	}
	c.now, c.confirmed, c.nowJump, c.heldJump, c.settled = c.last.low, c.last.low, jump{}, jump{}, true
	c.publish()
	return nil
}

// A jump is a difference from the majority's clocks that has not lasted long enough to be followed.
type jump struct {
	Size   time.Duration `json:"size_ns"` // the smallest that it has been
	Lasted time.Duration `json:"lasted_ns"`
}

// observe records the current difference, and returns how much of it has lasted long enough.
// A part that was added later begins its own wait afterwards.
func (j *jump) observe(size, watched, limit time.Duration) time.Duration {
	if j.Size == 0 || (j.Size < 0) != (size < 0) {
		*j = jump{Size: size}
		return 0
	}
	if size.Abs() < j.Size.Abs() {
		j.Size = size
	}
	j.Lasted += watched
	if j.remaining(limit) > 0 {
		return 0
	}
	size, *j = j.Size, jump{}
	return size
}

func (j *jump) remaining(limit time.Duration) time.Duration {
	return min(j.Size.Abs(), limit) - j.Lasted
}
