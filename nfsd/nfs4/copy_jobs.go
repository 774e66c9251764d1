package nfs4

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// Limits of asynchronous copies. A copy that would exceed a limit on jobs runs synchronously.
const (
	maxJobs       = 256 // for all clients
	maxClientJobs = 16  // for one client
	copyWorkers   = 4   // steps of jobs that run at a time between two volumes
)

// kindCopy is the kind of the stateids of copies (RFC 7862 §4.8).
const kindCopy state.Kind = 4

// A copyJob is an asynchronous COPY.
type copyJob struct {
	id       vfs.StateID // the "other" field of its stateid
	client   uint64
	src, dst vfs.File
	scope    vfs.File // in the client's handle of dst
	srcOff   uint64
	dstOff   uint64
	n        uint64
	uid, gid uint32   // the user who requested the copy
	gids     []uint32 // supplementary groups, which are not recorded

	count func(n uint64) // see compound.copyCounter; nil after a failover

	done   atomic.Uint64 // bytes copied
	cancel context.CancelFunc
	ctx    context.Context
	idle   chan struct{} // closed when its goroutine has finished

	mu       sync.Mutex
	ended    bool // status and verifier are valid
	status   proto.Status
	verifier vfs.Verifier
}

// jobFormat is the version of a job's record.
const jobFormat = 1

// record returns the state that is stored with the job's destination, so that the next front-end
// resumes the job. Otherwise the client would wait forever for CB_OFFLOAD.
func (j *copyJob) record() vfs.State {
	var e xdr.Encoder
	e.Uint32(jobFormat)
	e.Uint32(uint32(j.src.Volume))
	e.Uint64(uint64(j.src.Ino))
	e.Uint32(j.src.Gen)
	e.Uint64(j.srcOff)
	e.Uint64(j.dstOff)
	e.Uint64(j.n)
	e.Uint32(j.uid)
	e.Uint32(j.gid)
	e.Bool(j.ended)
	e.Uint32(uint32(j.status))
	e.Uint64(j.done.Load())
	e.Uint64(uint64(j.verifier))
	if j.scope.Ino != 0 || !j.src.Live() { // omitted when unused, as in the records of older releases
		e.Uint64(uint64(j.scope.Ino))
		e.Uint32(j.scope.Gen)
	}
	if !j.src.Live() {
		e.Uint32(uint32(j.src.Snapshot))
	}
	return vfs.State{Other: j.id, Kind: vfs.StateCopy, Client: j.client, Owner: e.Bytes()}
}

// recordedJob decodes a job from a record of the file dst.
func recordedJob(dst vfs.File, s *vfs.State) (*copyJob, bool) {
	d := xdr.NewDecoder(s.Owner)
	if s.Kind != vfs.StateCopy || d.Uint32() != jobFormat {
		return nil, false
	}
	j := &copyJob{id: s.Other, client: s.Client, dst: dst}
	j.src = vfs.File{Volume: vfs.VolumeID(d.Uint32()), Ino: vfs.Ino(d.Uint64()), Gen: d.Uint32()}
	j.srcOff, j.dstOff, j.n = d.Uint64(), d.Uint64(), d.Uint64()
	j.uid, j.gid = d.Uint32(), d.Uint32()
	j.ended, j.status = d.Bool(), proto.Status(d.Uint32())
	if done := d.Uint64(); j.ended {
		j.done.Store(done) // an unfinished job restarts, because its progress is unknown
	}
	j.verifier = vfs.Verifier(d.Uint64())
	if d.Remaining() > 0 {
		if ino, gen := vfs.Ino(d.Uint64()), d.Uint32(); ino != 0 {
			j.scope = vfs.File{Volume: dst.Volume, Ino: ino, Gen: gen}
		}
	}
	if d.Remaining() > 0 {
		j.src.Snapshot = vfs.SnapshotID(d.Uint32())
	}
	return j, d.Err() == nil
}

// end sets the job's result.
func (j *copyJob) end(st proto.Status, v vfs.Verifier) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ended, j.status, j.verifier = true, st, v
}

// result returns the job's result, if it has ended.
func (j *copyJob) result() (ended bool, st proto.Status, v vfs.Verifier) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.ended, j.status, j.verifier
}

// copies is the table of asynchronous copies.
type copies struct {
	mu      sync.Mutex
	ctx     context.Context // the context of Run; no job starts while it is nil
	jobs    map[vfs.StateID]*copyJob
	clients map[uint64]int
	wg      sync.WaitGroup

	// Each step of a copy waits for its user's turn, before it takes a buffer. The steps of jobs wait outside
	// the Program's gate, and those of requests inside. With one queue, a handoff would wait for all jobs.
	jobSteps, requestSteps *stepQueues
}

func (l *copies) init() {
	l.jobs = make(map[vfs.StateID]*copyJob)
	l.clients = make(map[uint64]int)
	l.jobSteps = newStepQueues(ioqueue.Cost{Reads: copyWorkers, Bytes: copyWorkers * copyStep})
	l.requestSteps = newStepQueues(ioqueue.Cost{Reads: maxRequestSteps, Bytes: maxRequestSteps << 20})
}

// A copyRoute is the volumes of a copy.
type copyRoute struct{ from, to vfs.VolumeID }

// stepQueues has a queue for each route with steps, so that a volume that hangs delays only its own copies.
// The queues share twice the memory of one.
type stepQueues struct {
	limit ioqueue.Cost
	pool  *ioqueue.Pool

	mu     sync.Mutex
	routes map[copyRoute]*routeQueue
	past   ioqueue.Stats // of the queues that were removed
}

type routeQueue struct {
	*ioqueue.Queue
	users int
}

func newStepQueues(limit ioqueue.Cost) *stepQueues {
	pool := ioqueue.NewPool(func() int64 { return 2 * limit.Bytes })
	return &stepQueues{limit: limit, pool: pool, routes: map[copyRoute]*routeQueue{}}
}

// of returns the queue of a copy. The caller calls release after it has left that queue.
func (s *stepQueues) of(k *copier) (_ *ioqueue.Queue, release func()) {
	route := copyRoute{from: k.src.Volume, to: k.dst.Volume}
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.routes[route]
	if q == nil {
		q = &routeQueue{Queue: ioqueue.New(s.limit, s.pool)}
		s.routes[route] = q
	}
	q.users++
	return q.Queue, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		q.users--
		if q.users == 0 {
			s.past = ioqueue.Sum(s.past, q.Stats())
			delete(s.routes, route)
		}
	}
}

// Stats describes all queues as one.
func (s *stepQueues) Stats() ioqueue.Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := []ioqueue.Stats{s.past}
	for _, q := range s.routes {
		all = append(all, q.Stats())
	}
	return ioqueue.Sum(all...)
}

// CopyQueue describes the queues of the steps of copies.
func (p *Program) CopyQueue() ioqueue.Stats {
	return ioqueue.Sum(p.copies.jobSteps.Stats(), p.copies.requestSteps.Stats())
}

// open accepts jobs until ctx ends or close is called. close waits for the running jobs.
func (l *copies) open(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ctx = ctx
}

func (l *copies) close() {
	l.mu.Lock()
	l.ctx = nil
	l.mu.Unlock()
	l.wg.Wait()
}

// reserve adds a job, which the caller must then start or remove. It returns false if jobs are
// not being accepted, there are too many, or this one exists. recorded bypasses the limits for a
// job that another front-end may already have accepted.
func (l *copies) reserve(j *copyJob, recorded bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.ctx == nil || l.ctx.Err() != nil || l.jobs[j.id] != nil:
		return false
	case !recorded && (len(l.jobs) >= maxJobs || l.clients[j.client] >= maxClientJobs):
		return false
	}
	j.ctx, j.cancel = context.WithCancel(l.ctx)
	j.idle = make(chan struct{})
	l.jobs[j.id] = j
	l.clients[j.client]++
	return true
}

// start calls run for a reserved job in a new goroutine. It returns false after close.
func (l *copies) start(j *copyJob, run func(*copyJob)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx == nil {
		close(j.idle)
		return false
	}
	l.wg.Go(func() {
		defer close(j.idle)
		defer j.cancel()
		run(j)
	})
	return true
}

// remove forgets a job.
func (l *copies) remove(j *copyJob) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.jobs[j.id] != j {
		return
	}
	j.cancel()
	delete(l.jobs, j.id)
	if l.clients[j.client]--; l.clients[j.client] == 0 {
		delete(l.clients, j.client)
	}
}

// has reports whether a job exists.
func (l *copies) has(id vfs.StateID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.jobs[id] != nil
}

// count returns the number of jobs whose source or destination is in a volume.
func (l *copies) count(id vfs.VolumeID) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.jobs {
		if j.src.Volume == id || j.dst.Volume == id {
			n++
		}
	}
	return n
}

// find returns a client's job by its stateid and destination, or nil. A seqid of 0 matches no
// job (RFC 7862 §4.8).
func (l *copies) find(client uint64, sid state.Stateid, dst vfs.File) *copyJob {
	l.mu.Lock()
	defer l.mu.Unlock()
	j := l.jobs[sid.Other]
	if j == nil || sid.Seq != copySeq || j.client != client || j.dst != dst {
		return nil
	}
	return j
}

// copySeq is the seqid of the stateids of copies.
const copySeq = 1
