package ioqueue

import "context"

// requestWeight is how many bytes a request counts as when the guests of two queues are compared.
const requestWeight = 128 << 10

// A Need is the part of a read that one resource serves.
type Need struct {
	Queue *Queue
	Cost  Cost
	guest bool
}

// EnterAll admits a read to one or more different queues at once. Its errors are those of Enter.
// Otherwise the caller must call Leave on each need, as soon as that resource has delivered.
//
// The read has its turn in one queue, the host, and joins the others as a guest. Guests have a
// separate account with the same limit, so they cannot starve a queue's waiters. If another queue is
// full of guests and has more than the host, the read gives up its turn and waits there instead.
// It thus waits for its slowest resource, and holds nothing meanwhile: it can neither deadlock nor
// block a healthy resource for one that hangs. Each move leads to more guests, so a read cannot
// move in a circle unless other reads make progress.
func EnterAll(ctx context.Context, u User, needs []Need) error {
	for host := 0; ; {
		n := &needs[host]
		if err := n.Queue.Enter(ctx, u, n.Cost); err != nil {
			return err
		}
		next := mostCrowded(needs, host)
		if next != host {
			n.Leave()
			host = next
			continue
		}
		for i := range needs {
			if i != host {
				needs[i].join()
			}
		}
		return nil
	}
}

// mostCrowded returns the index of the need whose queue has the most guests, among the host and the
// queues that have no room for the read.
func mostCrowded(needs []Need, host int) int {
	if len(needs) == 1 {
		return host
	}
	most, _ := needs[host].guests()
	for i := range needs {
		if weight, room := needs[i].guests(); !room && weight > most {
			host, most = i, weight
		}
	}
	return host
}

// guests returns the weight of the queue's guests, and whether there is room for n among them.
func (n *Need) guests() (weight int64, room bool) {
	q := n.Queue
	q.mu.Lock()
	defer q.mu.Unlock()
	return int64(q.guests.Reads)*requestWeight + q.guests.Bytes, q.fits(q.guests, n.Cost)
}

func (n *Need) join() {
	q := n.Queue
	q.mu.Lock()
	defer q.mu.Unlock()
	n.guest = true
	q.charge(&q.guests, n.Cost)
	q.stats.Admitted++
}

// Leave ends this part of an admitted read.
func (n *Need) Leave() {
	q := n.Queue
	if !n.guest {
		q.Leave(n.Cost)
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.charge(&q.guests, n.Cost.negated())
}
