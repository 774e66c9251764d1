package volume

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// readLock returns a shared lock of owner 1 and client 7.
func readLock(start, end uint64) Lock {
	return Lock{Owner: LockOwner{1}, Client: 7, Wire: []byte("w"), Start: start, End: end}
}

// writeLock is readLock for an exclusive lock.
func writeLock(start, end uint64) Lock {
	l := readLock(start, end)
	l.Exclusive = true
	return l
}

func (c Lock) on(ino cluster.Ino) Lock {
	c.Ino = ino
	return c
}

func (c Lock) ofOwner(owner byte) Lock {
	c.Owner = LockOwner{owner}
	return c
}

func (c Lock) ofClient(client uint64) Lock {
	c.Client = client
	return c
}

func unlockOf(ino cluster.Ino, start, end uint64) Unlock {
	return Unlock{Ino: ino, Owner: LockOwner{1}, Start: start, End: end}
}

// newFile creates a file with a name that is not in use.
func (e *dataEnv) newFile() cluster.Ino { return e.create(fmt.Sprint("file", e.index)) }

// lockedFile creates a file with some locks.
func (e *dataEnv) lockedFile(locks ...Lock) cluster.Ino {
	ino := e.newFile()
	for _, l := range locks {
		e.must("a", l.on(ino))
	}
	return ino
}

// lockRanges describes the locks of a file, as "r0-9 w10-max".
func (e *dataEnv) lockRanges(ino cluster.Ino) string {
	var ranges []string
	e.view.Locks(ino, func(l *LockInfo) bool {
		kind := "r"
		if l.Exclusive {
			kind = "w"
		}
		ranges = append(ranges, fmt.Sprintf("%s%d-%d", kind, l.Start, l.End))
		return true
	})
	return strings.ReplaceAll(strings.Join(ranges, " "), fmt.Sprint(uint64(math.MaxUint64)), "max")
}

// TestLockConflicts requests a lock beside another owner's lock of the bytes 10 to 19. The request must
// fail, and report that lock, exactly if the ranges share a byte and one of the locks is exclusive.
func TestLockConflicts(t *testing.T) {
	e := newSealEnv(t)
	for _, c := range []struct {
		heldExclusive bool
		request       Lock
		want          cluster.Errno
	}{
		{false, readLock(10, 19), cluster.OK},
		{false, writeLock(10, 19), cluster.ELOCKED},
		{true, readLock(10, 19), cluster.ELOCKED},
		{true, writeLock(0, 9), cluster.OK},
		{true, writeLock(0, 10), cluster.ELOCKED},
		{true, writeLock(19, 30), cluster.ELOCKED},
		{true, writeLock(20, 30), cluster.OK},
	} {
		held := Lock{Owner: LockOwner{2}, Client: 8, Wire: []byte("other"), Start: 10, End: 19, Exclusive: c.heldExclusive}
		ino := e.lockedFile(held)
		body, err := e.apply("a", c.request.on(ino))
		if err != c.want.Err() {
			t.Fatalf("%+v: got %v", c, err)
		}
		if err == nil {
			continue
		}
		r, err := DecodeLockResult(body)
		if got := r.Conflict; err != nil || got.Client != 8 || got.Start != 10 || got.End != 19 || string(got.Wire) != "other" {
			t.Errorf("%+v: the conflict is %+v (%v)", c, got, err)
		}
	}
	e.check()
}

// TestLockReplacesOwnLocks takes locks in turn. The last must replace its owner's locks in its
// range, merge with adjacent locks only if they are alike, and leave those of other owners.
func TestLockReplacesOwnLocks(t *testing.T) {
	e := newSealEnv(t)
	renamed := readLock(20, 29)
	renamed.Wire = []byte("renamed")
	for _, c := range []struct {
		locks []Lock
		want  string
	}{
		{[]Lock{readLock(10, 19), readLock(20, 29)}, "r10-29"},
		{[]Lock{readLock(20, 29), readLock(10, 19)}, "r10-29"},
		{[]Lock{readLock(10, 19), readLock(30, 39), readLock(15, 35)}, "r10-39"},
		{[]Lock{readLock(10, 19), readLock(21, 29)}, "r10-19 r21-29"},
		{[]Lock{readLock(10, 19), writeLock(20, 29)}, "r10-19 w20-29"},
		{[]Lock{readLock(10, 19), readLock(20, 29).ofClient(8)}, "r10-19 r20-29"},
		{[]Lock{readLock(10, 19), renamed}, "r10-19 r20-29"},
		{[]Lock{readLock(10, 19), readLock(15, 29).ofOwner(2)}, "r10-19 r15-29"},
		{[]Lock{readLock(10, math.MaxUint64), readLock(0, 5)}, "r0-5 r10-max"},
		{[]Lock{readLock(0, 5), readLock(10, math.MaxUint64)}, "r0-5 r10-max"},
		{[]Lock{readLock(10, 39), writeLock(20, 29)}, "r10-19 w20-29 r30-39"},
		{[]Lock{readLock(10, 19), readLock(30, 39), writeLock(15, 35)}, "r10-14 w15-35 r36-39"},
		{[]Lock{writeLock(10, 19), readLock(10, 19)}, "r10-19"},
	} {
		if got := e.lockRanges(e.lockedFile(c.locks...)); got != c.want {
			t.Errorf("got the locks %q, want %q", got, c.want)
		}
	}
	e.check()
}

// TestLockEvents changes the locks of a file. Waiters must be woken when a lock is released or becomes
// shared, and not otherwise. Only an exclusive NLM lock must recall read delegations.
func TestLockEvents(t *testing.T) {
	e := newSealEnv(t)
	ino := e.newFile()
	unlocked := EventUnlocked{Ino: ino}
	e.publishes("a new lock", readLock(10, 19).on(ino))
	e.publishes("a longer shared lock", readLock(10, 29).on(ino))
	e.publishes("an upgrade", writeLock(10, 15).on(ino))
	e.publishes("a longer exclusive lock", writeLock(10, 19).on(ino))
	e.publishes("a downgrade", readLock(10, 29).on(ino), unlocked)
	e.publishes("an unlock beside the lock", unlockOf(ino, 30, 39))
	e.publishes("an unlock", unlockOf(ino, 0, 39), unlocked)
	e.publishes("a shared NLM lock", readLock(0, 9).ofClient(cluster.FirstNLMClient).on(ino))
	e.publishes("an exclusive NLM lock", writeLock(0, 9).ofClient(cluster.FirstNLMClient).on(ino), EventChanged{Ino: ino})
}

// TestLockArguments sends locks and unlocks with arguments at their limits. A lock must be recorded
// together with its state, or not at all.
func TestLockArguments(t *testing.T) {
	e := newSealEnv(t)
	l := readLock(0, 9).on(e.file)
	l.Wire, l.State = make([]byte, maxWire), &State{Kind: StateLock, Client: 7, Access: 4}
	e.ends("a malformed state", l, cluster.EINVAL)
	if got := e.lockRanges(e.file); got != "" {
		t.Errorf("the refused command left the locks %q", got)
	}
	l.State.Access = 0
	e.ends("the longest owner", l, cluster.OK)
	e.ends("an unlock that ends before it starts", unlockOf(e.file, 5, 4), cluster.EINVAL)
	if got := e.lockRanges(e.file); got != "r0-9" || len(e.states(e.file)) != 1 {
		t.Errorf("the file has the locks %q and the states %+v", got, e.states(e.file))
	}
}

// TestLockLimitRefusesOnlyGrowth fills a file with locks. A lock needs room for two records,
// and an unlock must be refused only if it splits a lock.
func TestLockLimitRefusesOnlyGrowth(t *testing.T) {
	lowerLimit(t, maxLocks, 3)
	e := newSealEnv(t)
	ino := e.lockedFile(readLock(10, 50), writeLock(20, 29))
	e.ends("a split", unlockOf(ino, 35, 40), cluster.ENOSPC)
	e.ends("the first bytes", unlockOf(ino, 10, 12), cluster.OK)
	e.ends("the last bytes", unlockOf(ino, 45, 50), cluster.OK)
	e.ends("a whole lock", unlockOf(ino, 20, 29), cluster.OK)
	e.ends("room for one record", readLock(70, 79).on(ino), cluster.ENOSPC)
	if got := e.lockRanges(ino); got != "r13-19 r30-44" {
		t.Errorf("the file has the locks %q", got)
	}
}

// reusingReader overwrites each value after the call that receives it, as a Reader may.
type reusingReader struct{ fsm.Reader }

func (r reusingReader) Ascend(lower, upper []byte, fn func(key, val []byte) bool) {
	r.Reader.Ascend(lower, upper, func(key, val []byte) bool {
		val = bytes.Clone(val)
		defer clear(val)
		return fn(key, val)
	})
}

// TestOwnLocksAreCopies reads a lock from a Reader that reuses its buffers. The lock must keep its Wire.
func TestOwnLocksAreCopies(t *testing.T) {
	e := newSealEnv(t)
	ino := e.lockedFile(readLock(0, 9))
	own := ownLocks(reusingReader{e.view.Reader}, &LockInfo{Ino: ino, Owner: LockOwner{1}})
	if len(own) != 1 || string(own[0].Wire) != "w" {
		t.Errorf("got the locks %+v", own)
	}
}
