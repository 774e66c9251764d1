package lockwait

import (
	"context"
	"encoding/hex"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

var testFile = File{Volume: 1, Ino: 5}

// lostVolume has no quorum.
const lostVolume = 99

// A rig is three nodes with skewed clocks around one file, in simulated time.
type rig struct {
	*testing.T
	queues []*Queue
	stop   []context.CancelFunc

	silent map[string]chan struct{} // by callback; Notify waits until the channel is closed

	mu             sync.Mutex
	held           bool
	unreachable    string // a callback
	unreachableErr error
	notified       map[string]int
}

func simulate(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, held: true, notified: map[string]int{}}
		for i := range 3 {
			now := func() cluster.Time { return cluster.Time(time.Now().Add(-time.Duration(i) * time.Hour).UnixNano()) }
			table := NewTable(now, func(_ context.Context, m []byte) {
				for j, q := range r.queues {
					if j == i {
						continue
					}
					if err := q.table.Receive(m); err != nil {
						t.Error(err)
					}
				}
			})
			r.queues = append(r.queues, table.Queue(Server{cluster.IdentityID(i), NFS4}, r))
		}
		for _, q := range r.queues {
			ctx, stop := context.WithCancel(t.Context())
			r.stop = append(r.stop, stop)
			go q.Run(ctx)
		}
		test(r)
	})
}

func (r *rig) Free(ctx context.Context, waiters []Waiter) (free []bool, _ error) {
	if len(waiters) > 0 && waiters[0].File.Volume == lostVolume {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for range waiters {
		free = append(free, !r.held)
	}
	return free, nil
}

func (r *rig) Notify(_ context.Context, callback string) error {
	if answers := r.silent[callback]; answers != nil {
		<-answers
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if callback == r.unreachable {
		return r.unreachableErr
	}
	r.notified[callback]++
	return nil
}

func (r *rig) locked(fn func()) {
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	fn()
}

func writer(name byte, node cluster.IdentityID) Waiter {
	return Waiter{Server{node, NFS4}, string(name), testFile, uint64(name), [16]byte{name}, 0, 9, true}
}

// request makes a blocking request as a server would, and checks whether it is granted.
func (r *rig) request(w Waiter, want bool) {
	r.Helper()
	synctest.Wait()
	q := r.queues[w.Server.Identity]
	first, err := q.Reserved(r.Context(), w)
	var got bool
	r.locked(func() {
		got = !r.held && first == nil
		r.held = r.held || got
	})
	if err != nil || got != want {
		r.Fatalf("%s granted: got %v (%v), want %v", w.Callback, got, err, want)
	}
	if got {
		q.Granted(r.Context(), w)
	} else {
		q.Wait(r.Context(), w)
	}
}

func (r *rig) enqueue(waiters ...Waiter) {
	r.Helper()
	for _, w := range waiters {
		r.request(w, false)
	}
}

func (r *rig) release() {
	r.locked(func() { r.held = false })
	for _, q := range r.queues {
		q.Released(testFile)
	}
}

// expect checks the notifications since the last call, in alphabetical order.
func (r *rig) expect(want string) {
	r.Helper()
	var got string
	r.locked(func() {
		for c := 'a'; c <= 'z'; c++ {
			got += strings.Repeat(string(c), r.notified[string(c)])
		}
		clear(r.notified)
	})
	if got != want {
		r.Fatalf("notified %q, want %q", got, want)
	}
}

func (r *rig) expectEmpty() {
	r.Helper()
	synctest.Wait()
	for i, q := range r.queues {
		if t := q.table; t.Len()+len(t.entries)+len(t.files)+len(t.clients) != 0 {
			r.Errorf("node %d still has %d waiters", i, t.Len())
		}
	}
}

func TestArrivalOrder(t *testing.T) {
	simulate(t, func(r *rig) {
		all := []Waiter{writer('d', 0), writer('c', 2), writer('b', 1), writer('a', 0)}
		r.enqueue(all...)
		r.enqueue(all[0]) // a retry keeps its place
		for i, w := range all {
			time.Sleep(10 * time.Second)
			r.release()
			r.enqueue(all[i+1:]...)
			r.expect(w.Callback)
			r.request(w, true)
		}
		r.expectEmpty()
	})
}

func TestCompatibleWaitersShareATurn(t *testing.T) {
	simulate(t, func(r *rig) {
		a, b, d := writer('a', 0), writer('b', 1), writer('d', 1)
		a.Exclusive, b.Exclusive, d.Start, d.End = false, false, 10, 19
		r.enqueue(a, b, writer('c', 2), d)
		r.release()
		r.expect("abd")
	})
}

func TestDepartedWaitersTimeOutTogether(t *testing.T) {
	simulate(t, func(r *rig) {
		late, live := writer('a', 0), writer('z', 1)
		r.enqueue(late, writer('b', 1), writer('c', 2), writer('d', 0), live)
		r.stop[2]() // c's node has died, too
		r.release()
		r.expect("a")
		time.Sleep(time.Duration(probeAfter) + rescanAfter)
		r.expect("bdz")
		r.request(live, false)
		time.Sleep(time.Duration(turnTimeout - probeAfter))
		r.expect("z")
		r.request(live, true)
		r.enqueue(writer('y', 1), late) // it has kept its place
		r.release()
		r.expect("a")
		r.request(late, true)
	})
}

// TestUnreachableWaiter has a waiter miss its turn. When its client is back, it is told nothing until the lock is free.
func TestUnreachableWaiter(t *testing.T) {
	simulate(t, func(r *rig) {
		r.locked(func() { r.unreachable, r.unreachableErr = "a", errors.New("no path") })
		r.enqueue(writer('a', 0), writer('b', 1))
		r.release()
		r.expect("b")
		r.request(writer('b', 1), true)
		time.Sleep(time.Minute)
		r.locked(func() { r.unreachable = "" })
		r.queues[0].Reconnected(r.Context(), 'a')
		time.Sleep(2 * sweepEvery)
		r.expect("")
		r.release()
		r.expect("a")
	})
}

func TestNoticeIsRetriedOnRequest(t *testing.T) {
	simulate(t, func(r *rig) {
		r.locked(func() { r.unreachable, r.unreachableErr = "a", ErrUnreachable })
		r.enqueue(writer('a', 0))
		r.release()
		r.locked(func() { r.unreachable = "" })
		time.Sleep(sweepEvery)
		r.expect("a")
	})
}

func TestExpiry(t *testing.T) {
	simulate(t, func(r *rig) {
		r.enqueue(writer('a', 0))
		time.Sleep(time.Duration(lifetime))
		r.expect("")
		if got := r.queues[0].table.Len(); got != 1 {
			r.Errorf("got %d waiters, want 1", got)
		}
		time.Sleep(sweepEvery)
		r.expectEmpty()
	})
}

func TestPollingWaiter(t *testing.T) {
	simulate(t, func(r *rig) {
		poller, q := writer('p', 0), r.queues[0]
		for range 2 {
			q.Poll(r.Context(), poller, func() { r.Error("retried while the lock is held") })
		}
		r.enqueue(writer('a', 1), writer('b', 2))
		r.release()
		r.expect("a") // nothing is reserved between polls
		r.request(writer('a', 1), true)
		retried := make(chan struct{})
		go q.Poll(r.Context(), poller, func() {
			close(retried)
			<-r.Context().Done()
		})
		r.release()
		<-retried
		r.expect("")
		r.request(writer('b', 2), false)
		r.request(poller, true)
	})
}

// TestSpinningWaiter repeats a denied request without a pause. That makes two calls a second, and the
// held request takes the lock as soon as it is free.
func TestSpinningWaiter(t *testing.T) {
	simulate(t, func(r *rig) {
		w, q := writer('a', 0), r.queues[0]
		calls := 0
		for began := time.Now(); time.Since(began) < 10*time.Second && calls < 100; calls++ {
			r.enqueue(w)
			q.Pace(r.Context(), w, func() { r.Error("retried while the lock is held") })
		}
		if calls != 21 {
			r.Errorf("got %d calls in 10 s, want the first and 20 more", calls)
		}
		r.enqueue(w)
		began := time.Now()
		go r.release()
		retried := false
		q.Pace(r.Context(), w, func() { retried = true })
		if took := time.Since(began); !retried || took != 0 {
			r.Errorf("retried: %v after %v, want true at once", retried, took)
		}
		r.expect("a") // the retry has not taken the lock, so the turn is given again
	})
}

func TestPatientWaiterIsNotHeld(t *testing.T) {
	simulate(t, func(r *rig) {
		w := writer('a', 0)
		for range 3 {
			r.enqueue(w)
			began := time.Now()
			r.queues[0].Pace(r.Context(), w, nil)
			if took := time.Since(began); took != 0 {
				r.Fatalf("held for %v", took)
			}
			time.Sleep(pollHold)
		}
	})
}

func TestOrderSurvivesRestart(t *testing.T) {
	simulate(t, func(r *rig) {
		a, b := writer('a', 0), writer('b', 1)
		r.enqueue(a, b)
		r.stop[0]()
		synctest.Wait()
		table := NewTable(nil, r.queues[0].table.broadcast)
		for _, m := range r.queues[2].table.Snapshot() {
			if err := table.Receive(m); err != nil {
				r.Fatal(err)
			}
		}
		r.queues[0] = table.Queue(a.Server, r)
		r.release()
		go r.queues[0].Run(r.Context())
		r.expect("a")
		r.request(b, false)
		r.request(a, true)
	})
}

func TestLimits(t *testing.T) {
	for name, c := range map[string]struct {
		vary func(w *Waiter, i uint64)
		want int
	}{
		"client": {func(w *Waiter, i uint64) { w.File.Ino = cluster.Ino(i) }, maxClientWaiters},
		"file":   {func(w *Waiter, i uint64) { w.Client = i }, maxFileWaiters},
		"total":  {func(w *Waiter, i uint64) { w.File.Ino, w.Client = cluster.Ino(i), i }, maxWaiters},
	} {
		q, w := NewTable(nil, nil).Queue(Server{}, nil), writer('a', 0)
		for i := range uint64(c.want + 1) {
			c.vary(&w, i)
			q.Wait(t.Context(), w)
		}
		if got := q.table.Len(); got != c.want {
			t.Errorf("%s: got %d waiters, want %d", name, got, c.want)
		}
		if w.File, w.Owner = testFile, [16]byte{}; q.Contended(w) {
			t.Errorf("%s: a request that cannot be queued is held back", name)
		}
		for _, m := range q.table.Snapshot() {
			if len(m) > MaxMessage {
				t.Errorf("%s: a message has %d bytes", name, len(m))
			}
		}
	}
}

func TestMessages(t *testing.T) {
	w := writer('a', 2)
	m := encode([]update{{w, active, 3, 4}})[0]
	const want = "000201" + "00000001000000000000000500000000" + "0000000000000061" + "61000000000000000000000000000000" +
		"00000000000000000000000000000009" + "0101" + "00000000000000030000000000000004" + "000161"
	if got := hex.EncodeToString(m); got != want {
		t.Errorf("the wire format has changed:\ngot  %s\nwant %s", got, want)
	}
	table := NewTable(nil, nil)
	for n := 1; n < len(m); n++ {
		if err := table.Receive(append(m, m[:n]...)); !errors.Is(err, cluster.EINVAL) || table.Len() != 0 {
			t.Fatalf("truncated at %d: got %v and %d waiters, want EINVAL and none", n, err, table.Len())
		}
	}
	// A delayed grant must not remove the same owner's next request.
	if err := table.Receive(append(m, encode([]update{{w, granted, 1, 2}})[0]...)); err != nil || table.Len() != 1 {
		t.Errorf("got %d waiters (%v), want 1", table.Len(), err)
	}
}

// TestSilentClientLeavesRoomForNotices frees a lock for many readers of a client that does not answer. A reader
// of another client must be notified at once, and each of the others once their client answers.
func TestSilentClientLeavesRoomForNotices(t *testing.T) {
	simulate(t, func(r *rig) {
		const readers = 2 * maxNotifying
		answers := make(chan struct{})
		answer := sync.OnceFunc(func() { close(answers) })
		defer answer()
		r.silent = map[string]chan struct{}{"a": answers}
		for i, name := range []byte(strings.Repeat("a", readers) + "b") {
			w := writer(name, 0)
			w.Owner[1] = byte(i)
			w.Exclusive = false
			r.enqueue(w)
		}
		r.release()
		r.expect("b")
		answer()
		r.expect(strings.Repeat("a", readers))
	})
}

// TestLostVolumeDelaysNoNotices checks that a waiter is notified while the test of another volume's lock hangs.
func TestLostVolumeDelaysNoNotices(t *testing.T) {
	simulate(t, func(r *rig) {
		stuck := writer('a', 0)
		stuck.File.Volume = lostVolume
		r.enqueue(stuck, writer('b', 0))
		r.release()
		r.expect("b")
	})
}
