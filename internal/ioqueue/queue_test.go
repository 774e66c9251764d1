package ioqueue

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var small = Cost{Reads: 1, Bytes: 4 << 10}

// fill admits reads until the queue refuses one, and returns their number.
func fill(q *Queue, c Cost) (n int) {
	for q.TryEnter(c) {
		n++
	}
	return n
}

// serve lines up one read for each item of users at a full queue of depth 1, and returns the order
// in which they are admitted.
func serve(t *testing.T, users []User) (order []User) {
	q := New(small, nil)
	fill(q, small)
	var readers sync.WaitGroup
	for _, u := range users {
		readers.Go(func() {
			if err := q.Enter(t.Context(), u, small); err != nil {
				t.Error(err)
				return
			}
			order = append(order, u)
			q.Leave(small)
		})
		synctest.Wait()
	}
	q.Leave(small)
	readers.Wait()
	return order
}

// TestLimits fills queues with reads of several costs. Each limit must hold, and a read that exceeds
// the limits must run alone.
func TestLimits(t *testing.T) {
	for cost, want := range map[Cost]int{small: 8, {3, 1}: 2, {1, 1 << 20}: 4, {9, 1}: 1, {1, 5 << 20}: 1} {
		if got := fill(New(Cost{8, 4 << 20}, nil), cost); got != want {
			t.Errorf("%+v: %d reads were admitted, want %d", cost, got, want)
		}
	}
}

// TestUsersTakeTurns lines up two reads of one user behind many of another. They must alternate.
func TestUsersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := Client(0), Client(1)
		order := serve(t, append(slices.Repeat([]User{a}, 20), b, b))
		if want := []User{a, b, a, b, a}; !slices.Equal(order[:len(want)], want) {
			t.Errorf("got %v, want %v first", order, want)
		}
	})
}

// TestBackgroundGoesLast lines up clients behind background reads. The clients must go first, except
// for one turn in eight.
func TestBackgroundGoesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		round := append(slices.Repeat([]User{Client(0)}, clientTurns), Background)
		order := serve(t, slices.Concat(slices.Repeat([]User{Background}, 3), slices.Repeat([]User{Client(0)}, 2*clientTurns)))
		if want := slices.Concat(round, round, []User{Background}); !slices.Equal(order, want) {
			t.Errorf("got %v, want %v", order, want)
		}
	})
}

// TestLargeReadKeepsItsTurn has a large read wait at a queue with room for a small one. No small read
// may overtake it, and they must start as soon as the large one gives up.
func TestLargeReadKeepsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large := Cost{1, 1 << 20}
		q := New(Cost{8, large.Bytes}, nil)
		q.TryEnter(small)
		ctx, cancel := context.WithCancel(t.Context())
		results := make(chan error, 2)
		go func() { results <- q.Enter(ctx, Client(1), large) }()
		synctest.Wait()
		go func() { results <- q.Enter(t.Context(), Client(2), small) }()
		time.Sleep(time.Second)
		if q.TryEnter(small) || len(results) > 0 {
			t.Error("a small read has overtaken the large one")
		}
		cancel()
		err := errors.Join(<-results, <-results)
		want := Stats{Running: 2, Bytes: 2 * small.Bytes, Admitted: 2, Waited: 2 * time.Second}
		if got := q.Stats(); got != want || !errors.Is(err, context.Canceled) {
			t.Errorf("got %+v and %v, want %+v and a cancellation", got, err, want)
		}
	})
}

// TestAwaitAndStats has two users wait with Await for longer than MaxWait, at a queue that bounds only
// memory. Nobody may be refused, and the figures must name the longest wait and the busiest user.
func TestAwaitAndStats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := Cost{Bytes: 10}
		q := New(all, nil)
		fill(q, all)
		var waiters sync.WaitGroup
		for _, u := range []User{Client(1), Client(2), Client(2)} {
			waiters.Go(func() {
				if err := q.Await(t.Context(), u, Cost{Bytes: 1}); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(MaxWait)
		}
		got := q.Stats()
		if want := (Stats{Bytes: 10, Waiting: 3, Admitted: 1, Oldest: 3 * MaxWait, Busiest: Share{Client(2), 2}}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		other := Stats{Waiting: 3, Busiest: Share{Client(3), 3}}
		if sum := Sum(got, other, got); sum.Waiting != 9 || sum.Oldest != got.Oldest || sum.Busiest != (Share{Client(2), 4}) {
			t.Errorf("the sum is %+v", sum)
		}
		q.Leave(all)
		waiters.Wait()
	})
}

// TestPatience waits at a queue that never moves. A client must give up after MaxWait, and a read
// with a deadline after half of its time. Background work must wait until the limit is raised.
func TestPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(small, nil)
		fill(q, small)
		wantBusy := func(ctx context.Context, after time.Duration) {
			began := time.Now()
			err := q.Enter(ctx, Client(1), small)
			if took := time.Since(began); !errors.Is(err, ErrBusy) || took != after {
				t.Errorf("got %v after %v, want ErrBusy after %v", err, took, after)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		wantBusy(ctx, 10*time.Second)
		wantBusy(t.Context(), MaxWait)
		time.AfterFunc(time.Hour, func() { q.SetLimit(small.Plus(small)) })
		if err := q.Enter(t.Context(), Background, small); err != nil {
			t.Error(err)
		}
	})
}

// TestPool fills queues of one pool whose reads never end. Each may take half of what is left, and the
// last must still admit a read.
func TestPool(t *testing.T) {
	pool := NewPool(func() int64 { return 32 << 20 })
	var got []int
	for range 8 {
		got = append(got, fill(New(Cost{100, 100 << 20}, pool), Cost{1, 1 << 20}))
	}
	if want := []int{16, 8, 4, 2, 1, 1, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("the queues took %v MiB, want %v", got, want)
	}
}

// TestEnterAllHoldsNothingWhileWaiting sends reads to a healthy and a hung resource at once. Only twice
// the hung queue's depth may start, and the others must leave the healthy queue empty.
func TestEnterAllHoldsNothingWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const depth, reads = 4, 50
		healthy, hung := New(Cost{depth, 1 << 20}, nil), New(Cost{depth, 1 << 20}, nil)
		recovered := make(chan struct{})
		var readers sync.WaitGroup
		for range reads {
			readers.Go(func() {
				needs := []Need{{Queue: healthy, Cost: small}, {Queue: hung, Cost: small}}
				if err := EnterAll(t.Context(), Client(1), needs); err != nil {
					t.Error(err)
					return
				}
				needs[0].Leave()
				<-recovered
				needs[1].Leave()
			})
			synctest.Wait()
		}
		if a, b := healthy.Stats(), hung.Stats(); a.Running+a.Waiting != 0 || b.Running != 2*depth || b.Waiting != reads-2*depth {
			t.Errorf("the healthy queue has %+v, and the hung one %+v", a, b)
		}
		close(recovered)
		readers.Wait()
	})
}

// TestEnterAllInAnyOrder has reads need three shallow queues in different orders. All must finish, and
// return every place and byte.
func TestEnterAllInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewPool(func() int64 { return 1 << 20 })
		queues := []*Queue{New(small, pool), New(small, pool), New(small, pool)}
		var readers sync.WaitGroup
		for i := range 90 {
			readers.Go(func() {
				var needs []Need
				for j := range 1 + i/3%3 {
					needs = append(needs, Need{Queue: queues[(i+j)%3], Cost: small})
				}
				if err := EnterAll(t.Context(), Client(uint32(i%4)), needs); err != nil {
					t.Error(err)
					return
				}
				for j := range needs {
					time.Sleep(time.Millisecond)
					needs[j].Leave()
				}
			})
		}
		readers.Wait()
		for _, q := range queues {
			if s := q.Stats(); s.Running != 0 || s.Waiting != 0 || pool.used.Load() != 0 {
				t.Errorf("a queue is left with %+v, and the pool with %d bytes", s, pool.used.Load())
			}
		}
	})
}

// TestEnterAllBoundsGuests floods three resources of different speeds with reads that need them all. Each
// resource serves one request at a time, and may have only a few times its queue's depth in flight.
func TestEnterAllBoundsGuests(t *testing.T) {
	for _, slowness := range [][3]time.Duration{{1, 1, 1}, {1, 2, 20}, {20, 19, 1}} {
		synctest.Test(t, func(t *testing.T) {
			const depth = 4
			var queues [3]*Queue
			var devices [3]chan struct{}
			for i := range queues {
				queues[i], devices[i] = New(Cost{depth, 1 << 20}, nil), make(chan struct{}, 1)
			}
			var readers sync.WaitGroup
			for range 300 {
				readers.Go(func() {
					needs := []Need{{Queue: queues[0], Cost: small}, {Queue: queues[1], Cost: small}, {Queue: queues[2], Cost: small}}
					if err := EnterAll(t.Context(), Client(1), needs); err != nil {
						t.Error(err)
						return
					}
					for i := range needs {
						if got := queues[i].Stats().Running; got > 6*depth {
							t.Errorf("%v: queue %d has %d reads in flight", slowness, i, got)
						}
						readers.Go(func() {
							devices[i] <- struct{}{}
							time.Sleep(slowness[i] * time.Millisecond)
							<-devices[i]
							needs[i].Leave()
						})
					}
				})
			}
			readers.Wait()
		})
	}
}

// TestPoolParts hangs many queues of one part. The first must get as much as without parts, and a queue of
// another part must still get half of a quarter.
func TestPoolParts(t *testing.T) {
	pool := NewPool(func() int64 { return 64 << 20 })
	fill := func(part *Pool) (mib int) {
		for q := New(Cost{Bytes: 1 << 40}, part); q.TryEnter(Cost{Bytes: 1 << 20}); {
			mib++
		}
		return mib
	}
	hung := pool.Part()
	first := fill(hung)
	for range 10 {
		fill(hung)
	}
	if other := fill(pool.Part()); first != 32 || other != 8 {
		t.Errorf("the queues got %d and %d MiB, want 32 and 8", first, other)
	}
}

// TestSlots checks that each holder gets half of what is left, and that released slots return.
func TestSlots(t *testing.T) {
	s := NewSlots[int](16)
	for range 2 {
		held := make([]int, 3)
		for holder := range held {
			for s.Take(holder) {
				held[holder]++
			}
		}
		for holder, n := range held {
			for range n {
				s.Release(holder)
			}
		}
		if !slices.Equal(held, []int{8, 4, 2}) || len(s.held) > 0 {
			t.Errorf("the holders got %v, and still have %v", held, s.held)
		}
	}
}
