package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/ioqueue"
)

var busyUser, otherUser = ioqueue.Client(1001), ioqueue.Client(1002)

// A turnTest records the commands that have their turn. It needs a synctest bubble.
type turnTest struct {
	*turns
	t       *testing.T
	mu      sync.Mutex
	running map[ioqueue.User][]func()
	order   []int // the numbers of the admitted commands
}

func withTurns(t *testing.T, test func(*turnTest)) {
	synctest.Test(t, func(t *testing.T) {
		fastDisk := func() time.Duration { return 100 * time.Microsecond }
		test(&turnTest{turns: newTurns(fastDisk), t: t, running: map[ioqueue.User][]func(){}})
	})
}

// submit sends n commands of a size, one after the other.
func (x *turnTest) submit(u ioqueue.User, n, size int) {
	for i := range n {
		go func() {
			leave, err := x.take(x.t.Context(), u, [][]byte{make([]byte, size)})
			if err == nil {
				x.mu.Lock()
				defer x.mu.Unlock()
				x.running[u], x.order = append(x.running[u], leave), append(x.order, i)
			}
		}()
		synctest.Wait()
	}
}

// finish ends a user's n oldest commands, one after the other.
func (x *turnTest) finish(u ioqueue.User, n int) {
	for range n {
		leave := x.running[u][0]
		x.running[u] = x.running[u][1:]
		leave()
		synctest.Wait()
	}
}

func (x *turnTest) expect(u ioqueue.User, want int) {
	x.t.Helper()
	if got := len(x.running[u]); got < want-1 || got > want+1 {
		x.t.Errorf("%v has %d commands in flight, want about %d", u, got, want)
	}
}

func TestLoneUserFillsTwoAppends(t *testing.T) {
	withTurns(t, func(x *turnTest) {
		x.submit(otherUser, 1, 0)
		x.finish(otherUser, 1)
		time.Sleep(sharedFor)
		x.submit(ioqueue.Anyone, 1, 0)
		x.finish(ioqueue.Anyone, 1)
		x.submit(busyUser, loneWindow, 0)
		x.expect(busyUser, 2*maxAppendEntries)
	})
}

func TestAnotherUserNarrowsTheWindow(t *testing.T) {
	for _, other := range []ioqueue.User{otherUser, ioqueue.Background} {
		withTurns(t, func(x *turnTest) {
			x.submit(busyUser, 2*loneWindow, 0)
			x.submit(other, 1, 0)
			x.finish(other, 1) // it has not waited
			x.finish(busyUser, loneWindow/2)
			x.expect(busyUser, sharedWindow/2)
			time.Sleep(sharedFor)
			x.finish(busyUser, 1)
			x.expect(busyUser, loneWindow/2)
		})
	}
}

// A slowLog takes the given times for its appends.
type slowLog struct {
	diskLog
	times []time.Duration
}

func (l *slowLog) StoreLogs([]*raft.Log) error {
	time.Sleep(l.times[0])
	l.times = l.times[1:]
	return nil
}

func TestSlowDiskWidensTheSharedWindow(t *testing.T) {
	withTurns(t, func(x *turnTest) {
		log := &monitoredLog{diskLog: &slowLog{times: []time.Duration{time.Second, 4 * time.Millisecond, time.Second}}}
		for range 3 {
			if err := log.StoreLog(&raft.Log{}); err != nil {
				x.t.Fatal(err)
			}
		}
		x.appendTime = log.fastestAppend
		x.submit(otherUser, 1, 0)
		x.submit(busyUser, loneWindow, 0)
		x.expect(busyUser, 4*sharedWindow/2)
	})
}

func TestBusyUsersGetEqualShares(t *testing.T) {
	withTurns(t, func(x *turnTest) {
		users := []ioqueue.User{busyUser, otherUser, ioqueue.Background}
		for _, u := range users {
			x.submit(u, loneWindow, 0)
		}
		for range loneWindow * 3 / 4 {
			for _, u := range users {
				x.finish(u, 1)
			}
		}
		for _, u := range users {
			x.expect(u, sharedWindow/4)
		}
	})
}

func TestOneUsersCommandsKeepTheirOrder(t *testing.T) {
	withTurns(t, func(x *turnTest) {
		const n, places = 100, 64
		x.submit(busyUser, n, (places-1)*placeBytes)
		x.expect(busyUser, loneWindow/2/places)
		x.finish(busyUser, n)
		if len(x.order) != n || !slices.IsSorted(x.order) {
			t.Errorf("the commands were admitted in the order %v", x.order)
		}
		if len(x.lines) != 0 {
			t.Errorf("%d idle users are remembered", len(x.lines))
		}
	})
}

// waitingFor returns how many calls of a user wait for a turn.
func (t *turns) waitingFor(u ioqueue.User) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if line := t.lines[u]; line != nil {
		return line.queue.Stats().Waiting
	}
	return 0
}

// crowdedCluster returns a leader whose window stays narrow, and a function that stops or resumes its commits.
func crowdedCluster(t *testing.T) (c *testCluster, l *testNode, stall func(bool)) {
	disks := lossyDisks{}
	c, l = patient(t, disks.use)
	l.group.turns.mu.Lock()
	l.group.turns.pool = ioqueue.NewPool(func() int64 { return sharedWindow * ioqueue.MinShare })
	l.group.turns.mu.Unlock()
	followers := c.followers()
	stall = func(on bool) {
		for _, f := range followers {
			disks[f.id].set(on, false)
		}
	}
	t.Cleanup(func() { stall(false) })
	return c, l, stall
}

// logged returns the index of a command in a node's log, if it is after index from, or else 0.
func (n *testNode) logged(from uint64, cmd string) uint64 {
	var entry raft.Log
	for i := from + 1; n.group.log.GetLog(i, &entry) == nil; i++ {
		if string(entry.Data) == cmd {
			return i
		}
	}
	return 0
}

func TestUsersTakeTurnsFromAnyMember(t *testing.T) {
	c, l, stall := crowdedCluster(t)
	for _, busy := range c.nodes {
		for _, other := range c.nodes {
			var calls sync.WaitGroup
			ctx := c.ctx()
			propose := func(n *testNode, u ioqueue.User, id string) {
				calls.Go(func() {
					_, result, err := n.group.Propose(ioqueue.WithUser(ctx, u), []byte(id+"=x"))
					if want := l.machine.value(id); err != nil || string(result) != want {
						t.Errorf("%s: got %q, %v; want %q", id, result, err, want)
					}
				})
			}
			name, start := fmt.Sprint(busy.id, "-", other.id), l.group.raft.LastIndex()
			stall(true)
			for i := range 3 * sharedWindow {
				propose(busy, busyUser, fmt.Sprint(name, "-", i))
			}
			soon(t, name+": the busy user does not wait", func() bool { return l.group.turns.waitingFor(busyUser) > 0 })
			propose(other, otherUser, name)
			soon(t, name+": the other user waits", func() bool { return l.logged(start, name+"=x") > 0 })
			if ahead := l.logged(start, name+"=x") - start; ahead > sharedWindow {
				t.Errorf("%s: %d commands are ahead of the other user's", name, ahead)
			}
			stall(false)
			calls.Wait()
			c.settle()
		}
	}
}

func TestCanceledCommandsLeaveTheirTurnsWithoutQuorum(t *testing.T) {
	c, l, stall := crowdedCluster(t)
	stall(true)
	ctx, cancel := context.WithCancel(ioqueue.WithUser(c.ctx(), busyUser))
	var calls sync.WaitGroup
	for i := range 3 * sharedWindow {
		calls.Go(func() {
			if _, _, err := c.nodes[i%3].group.Propose(ctx, fmt.Appendf(nil, "k%d=x", i)); !errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want the context's error", err)
			}
		})
	}
	soon(t, "the user does not wait", func() bool { return l.group.turns.waitingFor(busyUser) > 0 })
	cancel()
	calls.Wait()
	soon(t, "a turn is not released", func() bool {
		l.group.turns.mu.Lock()
		defer l.group.turns.mu.Unlock()
		return len(l.group.turns.lines) == 0
	})
}

func TestLeadersCommandDoesNotOutlastItsTermInTheQueue(t *testing.T) {
	c, l := patient(t)
	leave, err := l.group.turns.take(t.Context(), ioqueue.Background, make([][]byte, loneWindow))
	if err != nil {
		t.Fatal(err)
	}
	ctx, result := c.ctx(), make(chan error, 1)
	go func() {
		_, _, err := l.group.ProposeAsLeader(ctx, []byte("late=1"))
		result <- err
	}()
	soon(t, "the command does not wait", func() bool { return l.group.turns.waitingFor(ioqueue.Background) > 0 })
	c.propose(c.elect(c.followers()[0]), "b=2")
	c.settle()
	c.elect(l)
	leave()
	if err := <-result; !errors.Is(err, ErrDeposed) || l.machine.value("late") != "" {
		t.Errorf("got %v and the result %q, want ErrDeposed and none", err, l.machine.value("late"))
	}
}

func TestForwardersAreBounded(t *testing.T) {
	var fs forwarders
	fs.init(nil)
	first := fs.take(busyUser)
	for uid := range uint32(1000) {
		u, want := ioqueue.Client(uid), ioqueue.Anyone
		if int(uid) < len(fs.all)-2 {
			want = u
		}
		if got := fs.take(u).user; got != want {
			t.Fatalf("the commands of %v are sent as %v, want %v", u, got, want)
		}
	}
	if fs.take(busyUser) != first {
		t.Error("an active user has lost its forwarder")
	}
	fs.release(first)
	fs.release(first)
	if got := fs.take(otherUser).user; got != otherUser {
		t.Errorf("beside an idle forwarder, the commands of %v are sent as %v", otherUser, got)
	}
}

func TestUserEncoding(t *testing.T) {
	for head, u := range map[string]ioqueue.User{
		"\x01": ioqueue.Background, "\x01\x00\x00\x00\x00": ioqueue.Client(0), "\x01\x00\x00\x03\xe9": busyUser,
	} {
		if got := encodeUser(u); string(got) != head {
			t.Errorf("%v is encoded as %q, want %q", u, got, head)
		}
		if got := decodeUser([]byte(head)); got != u {
			t.Errorf("%q is decoded as %v, want %v", head, got, u)
		}
	}
}

func TestSlowBatchesLeaveCallsForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := batcher{run: func(ctx context.Context, _ []proposal) { <-ctx.Done() }}
		for range 1000 {
			go b.do(t.Context(), nil, proposal{})
			time.Sleep(maxBatchDelay)
		}
		if n := b.running.Load(); n > 200 {
			t.Errorf("%d batches are in flight", n)
		}
	})
}
