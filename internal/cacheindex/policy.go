package cacheindex

import "time"

const (
	// The rejected and once queues each keep 1/minShare of the limit, and the passing queue keeps no more.
	minShare = 48
	// Reservations and guesses together cover at most 1/reservedShare of the limit, and guesses alone 1/guessedShare.
	reservedShare, guessedShare = 2, 4
	// New streams can always reserve 1/startShare of the limit.
	startShare = 8
	// idleAfter is how long an entry counts as being read after its latest use, in seconds.
	idleAfter = 10 * 60
	// writtenHold is how long newer writes leave a written entry alone, in seconds.
	writtenHold = 10
	// The written entries may cost minWritten bytes. Reading one adds writtenGain times its cost to
	// that allowance, up to maxWritten. One that leaves unread takes half of its cost away.
	minWritten, maxWritten, writtenGain = 4 << 20, 32 << 20, 4
	// The cached data counts as stale once there are over hitWeight repeated misses per hit.
	hitWeight = 8
)

// Admit records a miss of e and reports whether e is worth keeping. If it is not, the
// caller may still Add it, to be evicted first, and must otherwise call Skip.
//
// A shuffled epoch reads every range once, so replacing an entry that the epoch has yet
// to read loses a hit and gains none. Therefore:
//
//   - A new range replaces only entries that were read once. This resists scans.
//   - A known range replaces an entry if this is its third read since that entry's last,
//     which cannot happen between two ranges of one shuffled dataset.
//   - Two reads suffice while the cache has few hits, as after a change of dataset.
//   - A range that was read recently replaces any guess.
//
// The cache thus keeps a stable subset of a dataset that does not fit. If the dataset is twice its
// size, at least 45% of the reads hit from the second shuffled epoch on.
func (x *Index[V]) Admit(e *Entry[V]) bool {
	x.expirePins()
	past, known := x.history.take(e.Range)
	x.clock++
	e.uses, e.home = uses{x.clock, past.last}, once
	if !known {
		return true
	}
	since := past.before
	if past.last != 0 {
		x.missed = min(x.missed+e.Cost, x.limit)
	}
	if x.missed > x.limit/2 {
		since = past.last
	}
	for x.used+e.Cost > x.limit {
		if x.evictWritten() {
			continue
		}
		if guess := x.oldest(guessed); guess != nil && past.last != 0 {
			x.evict(guess)
			continue
		}
		victim := x.oldest(reused)
		if o := x.oldest(once); victim == nil || o != nil && o.uses.last < victim.uses.last {
			victim = o
		}
		if victim == nil || victim.uses.last >= since {
			e.home = rejected
			return false
		}
		x.evict(victim)
	}
	e.home = reused
	return true
}

// AdmitPassing is Admit for a range that is cheap to load again, and that most programs read only once. Unless
// the range is known, it stays only for concurrent readers, even if there is free space. A stream thus reuses
// the memory that it has passed.
func (x *Index[V]) AdmitPassing(e *Entry[V]) {
	x.Admit(e)
	if e.home == once {
		e.home = passing
	}
}

// AdmitGuess makes room for e, which nobody has asked for, and reports whether e may be added. A guess
// takes free space, or replaces idle entries and older guesses. Its first read makes it an ordinary entry.
func (x *Index[V]) AdmitGuess(e *Entry[V]) bool {
	x.expirePins()
	x.lapseReservations()
	for _, part := range x.frames[frameOf(e.Key, e.Off)] {
		if part.home == reused && !x.idle(part) {
			return false // Add would merge the part into the guess
		}
	}
	for !x.guessesFit(e.Cost) || x.used+e.Cost > x.limit {
		if x.evictWritten() {
			continue
		}
		victim := x.oldest(guessed)
		if idle := x.idleEntry(guessed, rejected, once, reused); idle != nil && x.guessesFit(e.Cost) {
			victim = idle
		}
		if victim == nil {
			return false
		}
		x.evict(victim)
	}
	e.home = guessed
	return true
}

// AdmitWritten makes room for e, which has just been written, and reports whether e may be added. Written entries
// count as guesses, but are evicted before all others. Their first read makes them ordinary entries.
//
// A checkpoint must not displace a dataset, however long its epochs take. So e takes free space, or replaces
// idle entries that were never reread, or earlier writes. Nor must it pay for copies that nobody reads, so the
// allowance for written entries stays small unless they are read, and is used once in each writtenHold.
func (x *Index[V]) AdmitWritten(e *Entry[V]) bool {
	if len(x.frames[frameOf(e.Key, e.Off)]) > 0 {
		return false // a reader was faster
	}
	x.lapseReservations()
	withinBudget := func() bool { return x.guessesFit(e.Cost) && x.queues[written].cost+e.Cost <= minWritten+x.earned }
	for !withinBudget() || x.used+e.Cost > x.limit {
		victim := x.oldest(written)
		if victim != nil && x.age()-victim.usedAt < writtenHold {
			victim = nil
		}
		if victim == nil && withinBudget() {
			victim = x.idleEntry(guessed, rejected, once)
		}
		if victim == nil {
			return false
		}
		x.evict(victim)
	}
	e.home = written
	return true
}

// evictWritten evicts the oldest written entry, and reports whether there was one.
func (x *Index[V]) evictWritten() bool {
	e := x.oldest(written)
	if e != nil {
		x.evict(e)
	}
	return e != nil
}

// guessesFit reports whether the guesses, with a further cost, are within their budget.
func (x *Index[V]) guessesFit(cost int64) bool {
	cost += x.queues[guessed].cost + x.queues[written].cost
	return cost <= x.limit/guessedShare && x.CanReserve(cost)
}

// age returns the seconds since New.
func (x *Index[V]) age() uint32 { return uint32(time.Since(x.created) / time.Second) }

func (x *Index[V]) idle(e *Entry[V]) bool { return x.age()-e.usedAt >= idleAfter }

// idleEntry returns an idle entry from the first of some queues that has one, or nil.
func (x *Index[V]) idleEntry(queues ...queueID) *Entry[V] {
	for _, id := range queues {
		if e := x.oldest(id); e != nil && x.idle(e) {
			return e
		}
	}
	return nil
}

// Skip remembers the miss of an entry that is not added.
func (x *Index[V]) Skip(e *Entry[V]) { x.history.put(e.Range, e.uses, x.count) }

// Favor treats e as repeatedly read. For a new entry it takes the place of Admit.
func (x *Index[V]) Favor(e *Entry[V]) {
	x.clock++
	e.uses.last, e.usedAt, e.home = x.clock, x.age(), reused
	if e.Cached() && e.queue != pinned {
		x.enqueue(e, reused)
	}
}

// Demote makes e one of the first to be evicted, unless it has been read before. Another read promotes it.
func (x *Index[V]) Demote(e *Entry[V]) {
	if e.home != once {
		return
	}
	e.home = rejected
	if e.Cached() && e.queue == once {
		x.enqueue(e, rejected)
	}
}

// Read records a read of n bytes of e. Reading an entry piece by piece is one use.
func (x *Index[V]) Read(e *Entry[V], n uint32) {
	x.clock++
	e.uses.last, e.usedAt = x.clock, x.age()
	if e.home == written {
		x.earned = min(x.earned+writtenGain*e.Cost, maxWritten-minWritten)
	}
	if e.neverRead() {
		e.home = once
	}
	if n > e.unread {
		e.home, x.missed = reused, max(0, x.missed-hitWeight*int64(n))
	}
	e.unread -= min(n, e.unread)
	e.expected -= min(n, e.expected)
	if e.queue != pinned && (e.queue != reserved || e.expected == 0) {
		x.enqueue(e, e.home)
	}
}

// Reserve protects e until n bytes of it have been read. A reservation lapses once a
// cache's worth of other entries has been added, if e is idle, or if there are too many.
func (x *Index[V]) Reserve(e *Entry[V], n uint32) {
	if e.queue != pinned {
		e.expected, e.reservedAt, e.usedAt = max(e.expected, n), x.added, x.age()
		x.enqueue(e, reserved)
	}
}

// CanReserve reports whether a further reservation with a cost would make no other one lapse.
func (x *Index[V]) CanReserve(cost int64) bool {
	return x.queues[reserved].cost+cost <= x.limit/reservedShare
}

// CanGuess reports whether more may be reserved for a reader who may stop at once. Reservations outlast reused
// entries. So while those are being read, such guesses get only the room that they leave, or 1/startShare of the limit.
func (x *Index[V]) CanGuess() bool {
	x.lapseReservations()
	if e := x.oldest(reused); e == nil || x.idle(e) {
		return true
	}
	start := x.limit / startShare
	room := x.limit - x.queues[reused].cost - x.queues[pinned].cost - start // the next window and new entries need some
	return x.queues[reserved].cost < max(room, start)
}

// SetLimit changes the limit, and ends the oldest pins that no longer fit. Call Trim afterwards.
func (x *Index[V]) SetLimit(limit int64) {
	x.limit, x.missed = limit, min(x.missed, limit)
	for x.queues[pinned].cost > x.pinLimit() {
		e := x.oldest(pinned)
		x.enqueue(e, e.home)
	}
}

// Trim evicts entries until the rest is within the limit.
func (x *Index[V]) Trim() {
	for x.queues[passing].cost > max(x.limit/minShare, 2*Frame) {
		x.evict(x.oldest(passing))
	}
	for x.used > x.limit && x.EvictOne() {
	}
}

// EvictOne evicts the least valuable entry that is not pinned, and reports whether there was one.
func (x *Index[V]) EvictOne() bool {
	x.expirePins()
	x.lapseReservations()
	if x.evictWritten() {
		return true
	}
	if e := x.oldest(guessed); e != nil && (x.idle(e) || !x.guessesFit(0)) {
		x.evict(e)
		return true
	}
	for _, id := range [...]queueID{rejected, once} {
		if x.queues[id].cost > x.limit/minShare {
			x.evict(x.oldest(id))
			return true
		}
	}
	for _, id := range [...]queueID{guessed, reused, rejected, passing, once, reserved} {
		if e := x.oldest(id); e != nil {
			x.evict(e)
			return true
		}
	}
	return false
}

func (x *Index[V]) lapseReservations() {
	for e := x.oldest(reserved); e != nil; e = x.oldest(reserved) {
		if x.CanReserve(0) && x.added-e.reservedAt <= x.limit && !x.idle(e) {
			break
		}
		e.expected = 0
		x.enqueue(e, e.home)
	}
}

func (x *Index[V]) evict(e *Entry[V]) {
	if !e.neverRead() {
		x.Skip(e)
	}
	x.Remove(e)
}
