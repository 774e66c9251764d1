package cacheindex

type queueID uint8

const (
	rejected queueID = iota // not admitted; kept briefly for concurrent readers
	passing                 // read for the first time, and cheap to load again; also kept briefly
	once                    // read for the first time
	reused                  // read repeatedly, or preloaded
	reserved                // loaded ahead of a reader
	guessed                 // loaded for a reader who may never come
	written                 // written through this node, and not read yet
	pinned
	numQueues
)

// A queue is a circular list of entries. The most recently used one follows the head.
type queue[V any] struct {
	head Entry[V]
	cost int64
}

func (x *Index[V]) oldest(id queueID) *Entry[V] {
	if head := &x.queues[id].head; head.prev != head {
		return head.prev
	}
	return nil
}

// enqueue makes e the newest entry of a queue.
func (x *Index[V]) enqueue(e *Entry[V], id queueID) {
	if e.Cached() {
		x.dequeue(e)
	}
	q := &x.queues[id]
	e.queue, e.prev, e.next = id, &q.head, q.head.next
	e.prev.next, e.next.prev = e, e
	q.cost += e.Cost
}

func (x *Index[V]) dequeue(e *Entry[V]) {
	e.prev.next, e.next.prev = e.next, e.prev
	e.prev, e.next = nil, nil
	x.queues[e.queue].cost -= e.Cost
}
