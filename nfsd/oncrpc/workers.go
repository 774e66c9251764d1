package oncrpc

import (
	"sync"
	"sync/atomic"
)

// Worker goroutines are reused, because a handler needs several times the initial stack, and
// growing it for each call is expensive. A call never waits for a worker: if none is idle, a new
// one starts. Only Config.MaxInFlight and Config.RequestMemory bound their number.

const (
	// workerShards is the number of idle lists. A connection always uses the same one.
	workerShards = 16
	// maxIdleWorkers bounds the idle workers of a shard, so that all stacks together take at
	// most some tens of megabytes. Further workers exit.
	maxIdleWorkers = 64
	// trimEvery is the number of ticks (5 s) between calls to trim.
	trimEvery = 20
)

// A worker is a goroutine that serves calls, one after the other.
type worker struct {
	next chan *exchange // capacity 1; nil stops the worker

	conn  atomic.Pointer[Conn] // of the call being handled, or nil
	since atomic.Int64         // the tick at which that began; stored before conn
}

// workers is a Server's pool of workers.
type workers struct {
	wg     sync.WaitGroup // all, idle or not
	all    sync.Map       // the set of *worker
	shards [workerShards]workerShard
}

// A workerShard holds idle workers.
type workerShard struct {
	mu     sync.Mutex
	idle   []*worker // LIFO, because the latest worker's stack is warm
	least  int       // the minimum length of idle since the last trim
	closed bool
	_      [64]byte // keeps shards on separate cache lines
}

// serve passes x to an idle worker, or starts a new one.
func (p *workers) serve(x *exchange) {
	s := &p.shards[x.conn.id%workerShards]
	if w := s.take(); w != nil {
		w.next <- x
		return
	}
	p.wg.Add(1)
	go p.work(s, x)
}

// work serves x, and then further calls for as long as the shard keeps this worker.
func (p *workers) work(s *workerShard, x *exchange) {
	defer p.wg.Done()
	w := &worker{next: make(chan *exchange, 1)}
	p.all.Store(w, nil)
	defer p.all.Delete(w)
	for x != nil {
		x.worker = w
		w.since.Store(x.conn.s.tick.Load())
		w.conn.Store(x.conn)
		x.serve()
		if !s.keep(w) {
			return
		}
		x = <-w.next
	}
}

// take removes and returns an idle worker, or returns nil.
func (s *workerShard) take() *worker {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.idle) - 1
	if n < 0 {
		return nil
	}
	w := s.idle[n]
	s.idle[n] = nil
	s.idle = s.idle[:n]
	s.least = min(s.least, n)
	return w
}

// keep adds w to the idle list. It returns false if w must exit.
func (s *workerShard) keep(w *worker) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.idle) >= maxIdleWorkers {
		return false
	}
	s.idle = append(s.idle, w)
	return true
}

// trim stops the workers that have been idle since the last trim.
func (p *workers) trim() {
	for i := range p.shards {
		p.shards[i].end(false)
	}
}

// close stops all workers and waits for them. No further call may arrive.
func (p *workers) close() {
	for i := range p.shards {
		p.shards[i].end(true)
	}
	p.wg.Wait()
}

// end stops the workers that have been idle since the last trim. If all is set, it stops every
// idle worker and closes the shard.
func (s *workerShard) end(all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.least
	if all {
		n, s.closed = len(s.idle), true
	}
	for _, w := range s.idle[:n] {
		w.next <- nil
	}
	rest := copy(s.idle, s.idle[n:])
	clear(s.idle[rest:])
	s.idle = s.idle[:rest]
	s.least = rest
}

// count returns how many workers are idle.
func (p *workers) count() (n int) {
	for i := range p.shards {
		s := &p.shards[i]
		s.mu.Lock()
		n += len(s.idle)
		s.mu.Unlock()
	}
	return n
}
