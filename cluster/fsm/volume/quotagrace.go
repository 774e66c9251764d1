package volume

import (
	"cmp"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// An id comes to exceed a soft limit in one of two ways. Its usage or its own quota changes, and
// its record then stores the time. Or the default changes, which stores one time for all ids. The
// grace period begins at the later of the two, so a stored time that is out of date does no harm.

// GraceTimes holds a time for each of the two soft limits of a quota. 0 means none.
type GraceTimes struct{ Bytes, Inodes cluster.Time }

func exceeds(used, limit uint64) bool { return limit != 0 && used > limit }

// graceEnd returns when a soft limit begins to be enforced, or 0 if no grace period has begun.
func (d defaultRecord) graceEnd(used, soft uint64, crossed cluster.Time) cluster.Time {
	if d.Grace == 0 || !exceeds(used, soft) {
		return 0
	}
	return max(crossed, d.changed) + cluster.Time(d.Grace)
}

// noteCrossings updates the record q, whose usage was previous, with the times at which it has
// risen above its soft limits. Without a grace period it stores none, so old logs replay unchanged.
func (q *Quota) noteCrossings(d defaultRecord, previous Usage, now cluster.Time) {
	crossing := func(stored cluster.Time, previous, used, soft uint64) cluster.Time {
		switch {
		case d.Grace == 0 || !exceeds(used, soft):
			return 0
		case exceeds(previous, soft):
			return stored
		}
		return now
	}
	soft := q.inherit(d).Soft
	q.crossed = GraceTimes{
		Bytes:  crossing(q.crossed.Bytes, previous.Bytes, q.Used.Bytes, soft.Bytes),
		Inodes: crossing(q.crossed.Inodes, previous.Inodes, q.Used.Inodes, soft.Inodes),
	}
}

// At returns q as it is at a time. Only then do Enforced, Headroom and Full respect the grace
// periods that have ended.
func (q Quota) At(now cluster.Time) Quota {
	q.now = now
	return q
}

// Enforced returns the limits that usage cannot grow past: the hard ones, or a soft one whose grace
// period has ended.
func (q *Quota) Enforced() Usage {
	limit := func(hard, soft uint64, end cluster.Time) uint64 {
		if end != 0 && q.now >= end {
			return soft
		}
		return hard
	}
	return Usage{
		Bytes:  limit(q.Hard.Bytes, q.Soft.Bytes, q.GraceEnds.Bytes),
		Inodes: limit(cmp.Or(q.Hard.Inodes, q.impliedFiles), q.Soft.Inodes, q.GraceEnds.Inodes),
	}
}

// Until returns how long after the time given to At a grace period ends.
func (q *Quota) Until(end cluster.Time) time.Duration { return time.Duration(end - q.now) }
