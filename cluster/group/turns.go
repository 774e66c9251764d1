package group

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/ioqueue"
)

// Raft commits and applies commands in the order of their arrival, so a command waits for all that are in flight.
// The leader therefore keeps a user's further commands in a queue of that user, from whichever members they come.
// The queues share a window as an ioqueue.Pool: one busy user gets half of it, two get a third each, and a user
// with nothing in flight never waits.
//
// A command holds its turn only while Raft has it, and waits only for earlier commands of its own user. The turns
// therefore cannot deadlock. When the leader is deposed, the running commands fail, and so release the waiting ones.
const (
	// loneWindow lets a user who is alone fill one append while the previous one is being committed.
	loneWindow = 4 * maxAppendEntries
	// sharedWindow leaves one busy user a full batch. A disk whose appends take several milliseconds gets such
	// a window for each millisecond, or else the window would limit the rate while the processors are idle.
	sharedWindow = 2 * maxBatchCommands
	// sharedFor is how long the window stays narrow after another user's command.
	sharedFor = 3 * time.Second

	// placeBytes is how many bytes of a command take one more place in the window.
	placeBytes = 8 << 10
)

// turns admits a leader's proposals by user. It is safe for concurrent use.
type turns struct {
	pool       *ioqueue.Pool
	appendTime func() time.Duration // of the log's disk

	mu    sync.Mutex
	lines map[ioqueue.User]*userLine // of the users whose commands run or wait

	// recent is separate, because the queues call window while they hold their own locks.
	recent recentUsers
}

type userLine struct {
	queue   *ioqueue.Queue
	callers int // guarded by turns.mu
}

func newTurns(appendTime func() time.Duration) *turns {
	t := &turns{appendTime: appendTime, lines: map[ioqueue.User]*userLine{}}
	t.pool = ioqueue.NewPool(func() int64 { return t.window() * ioqueue.MinShare })
	return t
}

// window returns the number of places for commands in flight. The pool counts a place as ioqueue.MinShare bytes,
// so that each user can always have one.
func (t *turns) window() int64 {
	if !t.recent.several() {
		return loneWindow
	}
	return min(sharedWindow*max(t.appendTime().Milliseconds(), 1), loneWindow)
}

// take waits until a user may propose commands together. Unless ctx has ended first, the caller must call leave.
func (t *turns) take(ctx context.Context, u ioqueue.User, cmds [][]byte) (leave func(), err error) {
	var cost ioqueue.Cost
	for _, cmd := range cmds {
		cost.Bytes += int64(1+len(cmd)/placeBytes) * ioqueue.MinShare
	}
	t.recent.note(u)
	line := t.join(u)
	if err := line.queue.Await(ctx, u, cost); err != nil {
		t.part(u, line)
		return nil, err
	}
	return func() {
		line.queue.Leave(cost)
		t.part(u, line)
	}, nil
}

func (t *turns) join(u ioqueue.User) *userLine {
	t.mu.Lock()
	defer t.mu.Unlock()
	line := t.lines[u]
	if line == nil {
		line = &userLine{queue: ioqueue.New(ioqueue.Cost{Bytes: math.MaxInt64}, t.pool)}
		t.lines[u] = line
	}
	line.callers++
	return line
}

func (t *turns) part(u ioqueue.User, line *userLine) {
	t.mu.Lock()
	defer t.mu.Unlock()
	line.callers--
	if line.callers == 0 {
		delete(t.lines, u)
	}
}

// recentUsers knows whether several users have proposed commands lately.
type recentUsers struct {
	mu          sync.Mutex
	last        ioqueue.User
	lastAt      time.Time // of that user's latest command
	sharedUntil time.Time
}

// note records a user's command. The changes of a lone user cause commands of ioqueue.Anyone, so those do not count.
func (r *recentUsers) note(u ioqueue.User) {
	if u == ioqueue.Anyone {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if u != r.last {
		r.last, r.sharedUntil = u, r.lastAt.Add(sharedFor)
	}
	r.lastAt = time.Now()
}

func (r *recentUsers) several() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.sharedUntil)
}
