package selfservice

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs"
)

const (
	// patience is how long a READ waits for its report. It is short, because a handoff waits for all requests.
	patience = 3 * time.Second
	// abandonAfter is how long a task outlives the last READ of its clients. Linux retries within 15 s.
	abandonAfter = 20 * time.Second

	maxTasksOfUser = 16      // running or waiting, in each lane
	maxTickets     = 1 << 14 // of all users
)

// A lane is a kind of work with its own limit, so that long tasks do not delay short ones.
type lane int

const (
	glances lane = iota // read a bounded number of inodes
	scans
	warmUps
	epochWarmUps // start by themselves; four of them can fill the cache
)

// laneWidths is how many tasks of each lane a node runs at a time. A user runs one of each.
var laneWidths = [...]int{glances: 4, scans: 2, warmUps: 8, epochWarmUps: 4}

var turn = ioqueue.Cost{Reads: 1}

// A computation produces a report in a lane. A scan is first tried among the glances, so that small trees do not
// wait for other users' long scans. It fails there with errEnough if it needs its own lane.
type computation func(context.Context, *task, lane) ([]byte, error)

// A taskKey names a report of a directory for a user.
type taskKey struct {
	uid  uint32
	dir  vfs.File
	name string
}

// A task computes one report.
type task struct {
	cancel  context.CancelCauseFunc
	done    chan struct{} // text and err are set
	text    []byte
	err     error
	tickets int

	payer   atomic.Pointer[vfs.Payer] // of the latest READ, so that a change of the export's limits applies
	running atomic.Bool               // it has got its turn
	loaded  atomic.Uint64             // bytes, by a warm-up
}

// A ticket is a client's claim to the result of a task.
type ticket struct {
	task    *task
	expires *time.Timer
	awaited bool // a READ is waiting for the task
}

type ticketKey struct {
	taskKey
	client string
	count  int // of the READ; 0 for a warm-up
}

// A userTasks limits one user in one lane.
type userTasks struct {
	unfinished int
	running    *ioqueue.Queue
}

type userLane struct {
	uid  uint32
	lane lane
}

// A taskTable runs the reports that can take longer than a request may.
//
// A client has at most one READ of a report's page in flight, so its next READ is the retry, and collects the
// result. Direct reads bypass the page, and Linux retries them even after their program has been killed. They are
// told apart by their lengths, which the hawser program chooses at random. Any other READ starts a new task, whose
// result is therefore not older than that READ. Only warm-ups are shared, among the clients of one user, because
// all nodes of a job ask for the same one.
type taskTable struct {
	ctx   context.Context
	stop  context.CancelFunc
	wg    sync.WaitGroup
	lanes [len(laneWidths)]*ioqueue.Queue

	mu      sync.Mutex
	tickets map[ticketKey]*ticket
	shared  map[taskKey]*task // the unfinished warm-ups
	users   map[userLane]*userTasks
}

func newTaskTable() *taskTable {
	t := &taskTable{tickets: map[ticketKey]*ticket{}, shared: map[taskKey]*task{}, users: map[userLane]*userTasks{}}
	t.ctx, t.stop = context.WithCancel(context.Background())
	for i, width := range laneWidths {
		t.lanes[i] = ioqueue.New(ioqueue.Cost{Reads: width}, nil)
	}
	return t
}

func (t *taskTable) close() {
	t.mu.Lock()
	t.stop()
	t.mu.Unlock()
	t.wg.Wait()
}

// await returns the result of work for a call. It fails with EAGAIN if that takes too long, and the work then continues.
func (t *taskTable) await(ctx context.Context, call *vfs.ControlCall, l lane, work computation) ([]byte, error) {
	key := ticketKey{taskKey: taskKey{call.Cred.UID, call.Dir, call.Name}, client: call.Client}
	if l != warmUps {
		key.count = call.Count
	}
	held := t.claim(key, &call.Payer, l, work)
	if held == nil {
		return nil, cluster.EAGAIN
	}
	held.task.payer.Store(&call.Payer)
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	select {
	case <-held.task.done:
		t.release(key, held)
		return held.task.text, held.task.err
	case <-timeout.C:
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	held.awaited = false
	return nil, cluster.EAGAIN
}

// claim renews or issues a ticket. It returns nil if a limit does not allow another, or if the ticket's own
// READ is still waiting, so that this one is no retry.
func (t *taskTable) claim(key ticketKey, payer *vfs.Payer, l lane, work computation) *ticket {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch held := t.tickets[key]; {
	case held == nil:
	case held.awaited:
		return nil
	default:
		held.awaited = true
		held.expires.Reset(patience + abandonAfter)
		return held
	}
	if len(t.tickets) >= maxTickets || t.ctx.Err() != nil {
		return nil
	}
	held := &ticket{task: t.shared[key.taskKey], awaited: true}
	if held.task == nil {
		held.task = t.start(key.taskKey, payer, l, work)
	}
	if held.task == nil {
		return nil
	}
	held.task.tickets++
	held.expires = time.AfterFunc(patience+abandonAfter, func() { t.release(key, held) })
	t.tickets[key] = held
	return held
}

// release ends a ticket, and cancels a task that nobody waits for any more.
func (t *taskTable) release(key ticketKey, held *ticket) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tickets[key] != held {
		return
	}
	delete(t.tickets, key)
	held.expires.Stop()
	held.task.tickets--
	if held.task.tickets == 0 {
		held.task.cancel(nil)
		t.unshare(key.taskKey, held.task)
	}
}

// unfinishedWarmUps returns the warm-ups that are running or waiting.
func (t *taskTable) unfinishedWarmUps() map[taskKey]*task {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.shared)
}

// errCancelled is the error of a task that a user or an administrator has cancelled before it had a result.
var errCancelled = errors.New("the warm-up was cancelled")

// cancel ends a task. Its tickets stay, so that the retries of its READs get the result and start no other task.
func (t *taskTable) cancel(key taskKey, x *task) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x.cancel(errCancelled)
	t.unshare(key, x)
}

// unshare keeps further clients from joining a task. The caller holds mu.
func (t *taskTable) unshare(key taskKey, x *task) {
	if t.shared[key] == x {
		delete(t.shared, key)
	}
}

// launch begins a task whose result nobody awaits, unless a limit does not allow it, or the key has an unfinished warm-up.
func (t *taskTable) launch(key taskKey, payer vfs.Payer, l lane, work computation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() == nil && t.shared[key] == nil {
		t.start(key, &payer, l, work)
	}
}

// start begins a task, or returns nil if its user has too many. The caller holds mu.
func (t *taskTable) start(key taskKey, payer *vfs.Payer, l lane, work computation) *task {
	who := userLane{key.uid, l}
	user := t.users[who]
	if user == nil {
		user = &userTasks{running: ioqueue.New(turn, nil)}
		t.users[who] = user
	}
	if user.unfinished >= maxTasksOfUser {
		return nil
	}
	user.unfinished++
	ctx, cancel := context.WithCancelCause(t.ctx)
	x := &task{cancel: cancel, done: make(chan struct{})}
	x.payer.Store(payer)
	if l == warmUps || l == epochWarmUps {
		t.shared[key] = x
	}
	t.wg.Go(func() {
		defer cancel(nil)
		x.text, x.err = t.compute(ctx, x, who, user, work)
		if x.err != nil && errors.Is(context.Cause(ctx), errCancelled) {
			x.err = errCancelled
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.unshare(key, x)
		user.unfinished--
		if user.unfinished == 0 {
			delete(t.users, who)
		}
		close(x.done)
	})
	return x
}

// compute runs the work of a task.
func (t *taskTable) compute(ctx context.Context, x *task, who userLane, user *userTasks, work computation) ([]byte, error) {
	if who.lane == scans {
		text, err := x.inTurn(ctx, userLane{who.uid, glances}, work, t.lanes[glances])
		if !errors.Is(err, errEnough) {
			return text, err
		}
	}
	return x.inTurn(ctx, who, work, user.running, t.lanes[who.lane])
}

// inTurn runs work once a user has been admitted to each of some queues.
func (x *task) inTurn(ctx context.Context, who userLane, work computation, queues ...*ioqueue.Queue) ([]byte, error) {
	for _, q := range queues {
		if err := q.Await(ctx, ioqueue.Client(who.uid), turn); err != nil {
			return nil, err
		}
		defer q.Leave(turn)
	}
	x.running.Store(true)
	return work(ctx, x, who.lane)
}
