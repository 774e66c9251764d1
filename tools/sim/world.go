package sim

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"time"
)

// A step is a scheduled event: a message arrives, a disk finishes a sync, or a task resumes.
// Steps with the same time run in the order in which they were scheduled.
type step struct {
	at  time.Duration
	seq uint64
	fn  func()
}

// A clock holds the simulated time and the scheduled steps.
type clock struct {
	now   time.Duration
	seq   uint64
	heap  []step
	steps uint64 // steps executed
}

func (c *clock) less(i, j int) bool {
	a, b := &c.heap[i], &c.heap[j]
	return a.at < b.at || a.at == b.at && a.seq < b.seq
}

// after schedules fn to run after d.
func (c *clock) after(d time.Duration, fn func()) {
	c.seq++
	c.heap = append(c.heap, step{c.now + d, c.seq, fn})
	for i := len(c.heap) - 1; i > 0; {
		p := (i - 1) / 2
		if !c.less(i, p) {
			break
		}
		c.heap[i], c.heap[p] = c.heap[p], c.heap[i]
		i = p
	}
}

// next runs the next step, and reports whether there was one.
func (c *clock) next() bool {
	if len(c.heap) == 0 {
		return false
	}
	s := c.heap[0]
	n := len(c.heap) - 1
	c.heap[0], c.heap[n] = c.heap[n], step{}
	c.heap = c.heap[:n]
	for i := 0; ; {
		l := 2*i + 1
		if l >= n {
			break
		}
		if l+1 < n && c.less(l+1, l) {
			l++
		}
		if !c.less(l, i) {
			break
		}
		c.heap[i], c.heap[l] = c.heap[l], c.heap[i]
		i = l
	}
	c.now = s.at
	c.steps++
	s.fn()
	return true
}

// killed is the panic that unwinds a task whose process died.
type killed struct{}

// A proc is one incarnation of a process: its tasks die with it.
type proc struct {
	alive bool
	tasks []*task
}

// A task is a coroutine: it runs from one wait to the next.
type task struct {
	w       *World
	p       *proc
	next    func() (struct{}, bool)
	stop    func()
	yield   func(struct{}) bool
	planned bool // it is scheduled to resume
	done    bool
	waits   uint64 // counts waits, to recognize stale timers
}

// spawn starts a task of p, unless that is dead.
func (w *World) spawn(p *proc, fn func(t *task)) {
	if !p.alive {
		return // a killed task may call spawn while it unwinds
	}
	t := &task{w: w, p: p}
	t.next, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if r := recover(); r != nil {
				if _, ok := r.(killed); !ok {
					panic(r)
				}
			}
		}()
		t.yield = yield
		fn(t)
	})
	p.tasks = append(p.tasks, t)
	t.wake()
}

// kill ends p with all its tasks.
func (p *proc) kill() {
	p.alive = false
	for _, t := range p.tasks {
		if !t.done {
			t.done = true
			t.stop()
		}
	}
	p.tasks = nil
}

// tidy forgets the tasks that are done.
func (p *proc) tidy() {
	if len(p.tasks) < 64 {
		return
	}
	live := p.tasks[:0]
	for _, t := range p.tasks {
		if !t.done {
			live = append(live, t)
		}
	}
	clear(p.tasks[len(live):])
	p.tasks = live
}

// wake makes t reevaluate the condition that it waits for.
func (t *task) wake() {
	if t == nil || t.done || t.planned {
		return
	}
	t.planned = true
	t.w.after(0, func() {
		t.planned = false
		if t.done {
			return
		}
		before := t.w.cur
		t.w.cur = t
		_, ok := t.next()
		t.w.cur = before
		if !ok {
			t.done = true
			t.p.tidy()
		}
	})
}

// wait waits until cond holds or limit has passed, and reports whether cond holds. A limit of 0
// means no limit. The code that makes cond true must wake the task.
func (t *task) wait(limit time.Duration, cond func() bool) bool {
	if cond() {
		return true
	}
	t.waits++
	end := t.w.now + limit
	if limit > 0 {
		n := t.waits
		t.w.after(limit, func() {
			if t.waits == n {
				t.wake()
			} else {
				t.w.steps-- // a stale timer does not count as a step
			}
		})
	}
	for {
		if !t.yield(struct{}{}) {
			panic(killed{})
		}
		if cond() {
			t.waits++
			return true
		}
		if limit > 0 && t.w.now >= end {
			t.waits++
			return false
		}
	}
}

// sleep waits for d.
func (t *task) sleep(d time.Duration) { t.wait(max(d, 1), func() bool { return false }) }

// A future is a value that one task waits for.
type future[T any] struct {
	set  bool
	val  T
	task *task
}

// resolve sets the value; only the first one counts.
func (f *future[T]) resolve(v T) {
	if !f.set {
		f.set, f.val = true, v
		f.task.wake()
	}
}

// A violation is a rule that does not hold.
type violation struct{ text string }

// failf ends the run with a violation.
func (w *World) failf(format string, args ...any) {
	panic(violation{fmt.Sprintf(format, args...)})
}

// between returns a random duration from lo to hi.
func (w *World) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(w.rng.Int64N(int64(hi-lo)+1))
}

// oneIn returns true with probability 1/n.
func (w *World) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

func newRand(seed, stream uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, stream)) }

// notef passes a line to Config.Trace.
func (w *World) notef(format string, args ...any) {
	if w.cfg.Trace != nil {
		w.cfg.Trace(fmt.Sprintf("%10d %12v %s", w.steps, w.now, fmt.Sprintf(format, args...)))
	}
}
