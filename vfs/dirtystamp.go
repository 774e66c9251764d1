package vfs

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A dirtyStamp holds the times and the change attribute that a file shows with its dirty data. A flush
// stores them, because it changes nothing that this front-end's clients can read.
//
// A client may bring what it has cached from any front-end, also from one that crashed with other dirty
// data. So a flush stores only values that no front-end has shown for other contents:
//
//   - A ctime is a reading of this node's clock in nanoseconds, and grows with each write.
//   - A change attribute must be owned: its high bits are the index of one of this front-end's own commands,
//     and it is a multiple of stampStep. Values that are not owned are odd, and a flush replaces them.
//   - Other nodes can read the file between the commands of one flush. Those states get values halfway
//     between two writes, which were never shown.
//
// The own command must be applied here. Any change that this replica has yet to see then has a higher index.
type dirtyStamp struct {
	writer cluster.WriterID // of the last write
	seen   uint64           // the newest stored Attr.Change that the values include
	change uint64           // at least the last change attribute shown
	mtime  cluster.Time     // of the last write
	ctime  cluster.Time
	owned  bool // change is owned
	mixed  bool // another command has changed the file since the last write
	steps  int  // writes since the last flush began, or since change last skipped a value
}

const (
	// stampStep is the least difference between the times, or the owned change attributes, of two writes.
	stampStep = 4
	// maxDirtyWrites bounds the writes to a file between two flushes. It is half of what the low bits
	// of the change attribute can count, because more writes are buffered during a flush.
	maxDirtyWrites = 1<<changeShift/stampStep/2 - 1
	// maxLead is how far the ctime of a file can be ahead of a clock that has not advanced since its last flush.
	maxLead = cluster.Time(50 * time.Microsecond)
	// maxKeptAge bounds how far a kept ctime precedes its commit. Lifecycle rules and incremental backups
	// go by the ctime, so a write that has waited for disks must not look old when it becomes visible.
	maxKeptAge = cluster.Time(30 * time.Second)
)

// nextStep returns the first multiple of stampStep above v.
func nextStep[T ~int64 | ~uint64](v T) T { return (v | (stampStep - 1)) + 1 }

// wantsIndex reports whether the next write needs the index of an own command.
func (s *dirtyStamp) wantsIndex() bool { return s.steps == 0 || !s.owned }

// write advances s for a write to the stored file. own is the index of an applied command of this front-end, or 0.
func (s *dirtyStamp) write(stored *Attr, writer cluster.WriterID, own uint64, now cluster.Time) {
	if s.owned {
		own = max(own, s.change>>changeShift)
	}
	floor := max(s.change, volume.UnsealedChange(stored))
	next := nextStep(max(floor, own<<changeShift))
	s.owned = own != 0 && next>>changeShift == own
	if !s.owned {
		next = (floor + 1) | 1
	} else if next != s.change+stampStep {
		s.steps = 0
	}
	s.change = next
	s.steps++

	last := max(s.mtime, now-1)
	if stored.Ctime < now+maxLead {
		last = max(last, stored.Ctime+1) // a sealed file has shown that
	}
	s.mtime = nextStep(last)
	s.ctime = s.mtime
	s.writer, s.seen, s.mixed = writer, max(s.seen, stored.Change), false
}

// observe advances s if another command than a flush of s has changed the stored file. The stored
// values do not suffice for that, because another front-end's flush can store lower ones than s has.
//
// If some data has yet to be flushed, the new values also differ from the stored ones, which describe the file without
// that data. Otherwise they must not exceed those, because the command may be the last of a flush that has kept nothing.
func (s *dirtyStamp) observe(stored *Attr, unflushed bool) {
	if stored.Change <= s.seen {
		return
	}
	s.seen = stored.Change
	if stored.Kept.Writer == s.writer {
		return
	}
	s.change = max(s.change, stored.Change<<changeShift)
	s.ctime = max(s.ctime+1, stored.Ctime)
	if unflushed {
		s.change, s.ctime = s.change|1, s.ctime+2 // a sealed file shows its ctime plus one
	}
	s.owned, s.mixed = false, true
}

// withdraw advances s because the file no longer shows its dirty data.
func (s *dirtyStamp) withdraw() {
	s.change = (s.change + 1) | 1
	s.owned = false
}

// take returns s for a flush that begins.
func (s *dirtyStamp) take() dirtyStamp {
	taken := *s
	s.steps = 0
	return taken
}

// kept returns what the next command of a flush keeps, if done commands have preceded it.
func (s *dirtyStamp) kept(done int, last bool, now cluster.Time) volume.KeptStamp {
	back := 0
	if !last {
		back = (s.steps-done)*stampStep - stampStep/2
	}
	if s.mixed || back < 0 || now-s.ctime > maxKeptAge {
		return volume.KeptStamp{}
	}
	k := volume.KeptStamp{Seen: s.seen, Ctime: s.ctime - cluster.Time(back)}
	if s.owned {
		k.Change = s.change - uint64(back)
	}
	return k
}
