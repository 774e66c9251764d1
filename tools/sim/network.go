package sim

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A node is a machine with a replica of the volume's state machine, a front-end and stores. A
// crash stops all of them, and only the data on its disks survives.
type node struct {
	w       *World
	id      cluster.NodeID
	n       int // from 0
	up      bool
	cut     bool // cut off from the other nodes, but not from clients
	since   time.Duration
	fenced  bool // fenced after it went down, so its clients may fail over
	proc    *proc
	replica *replica
	fe      *frontEnd
	stores  []*store

	searchBegan, rescueBegan time.Duration // the latest steps of the searches for orphans and for stranded blobs
}

// linked reports whether a and b reach each other now.
func linked(a, b *node) bool { return a.up && b.up && (a == b || !a.cut && !b.cut) }

// send delivers a message to b by calling fn. The message may be lost, delayed or duplicated. It
// reaches b's current incarnation, even if it was meant for an earlier one.
func (w *World) send(a, b *node, fn func()) {
	if a == b {
		w.after(w.between(time.Microsecond, 20*time.Microsecond), func() {
			if b.up {
				fn()
			}
		})
		return
	}
	if !linked(a, b) && !w.oneIn(8) { // otherwise it was already in flight when the link broke
		return
	}
	times := 1
	if !w.calm {
		if w.oneIn(200) {
			return
		}
		if w.oneIn(80) {
			times = 2
		}
	}
	for range times {
		d := w.between(30*time.Microsecond, 500*time.Microsecond)
		if !w.calm && w.oneIn(100) {
			d = w.between(time.Millisecond, 6*time.Second)
		}
		w.after(d, func() {
			if b.up && !b.cut {
				fn()
			}
		})
	}
}

// call sends a request from a to b, where handle answers it, and waits up to limit for the
// reply.
func call[T any](t *task, a, b *node, limit time.Duration, handle func(reply func(T))) (T, bool) {
	f := &future[T]{task: t}
	request(t.w, a, b, handle, f.resolve)
	ok := t.wait(limit, func() bool { return f.set })
	return f.val, ok
}

// request is like call, but does not wait. done receives the reply if one arrives, and more than
// once if a message is duplicated.
func request[T any](w *World, a, b *node, handle func(reply func(T)), done func(T)) {
	p := a.proc
	w.send(a, b, func() {
		q := b.proc
		handle(func(v T) {
			if !q.alive {
				return
			}
			w.send(b, a, func() {
				if p.alive {
					done(v)
				}
			})
		})
	})
}
