package writer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A Session is one incarnation of a writer. Once it is fenced, its commands have no effect.
type Session struct {
	cfg    *Config
	id     cluster.WriterID
	opened uint64
	fenced atomic.Bool
	lanes  *ioqueue.Queue // admits the commands in flight

	mu    sync.Mutex
	free  []uint16 // lanes that were used and are free
	seqs  []uint64 // last sequence number of each lane
	blobs counters
}

var oneLane = ioqueue.Cost{Reads: 1}

func newSession(cfg *Config, id cluster.WriterID) *Session {
	return &Session{cfg: cfg, id: id, lanes: ioqueue.New(ioqueue.Cost{Reads: cfg.Lanes}, nil), blobs: counters{next: 1, low: 1}}
}

// ID returns the session's number in the group.
func (s *Session) ID() cluster.WriterID { return s.id }

// Fenced reports whether the session is known to be fenced.
func (s *Session) Fenced() bool { return s.fenced.Load() }

// Fence marks the session as unusable on this node.
func (s *Session) Fence() { s.fenced.Store(true) }

// Propose executes a command exactly once, and returns its index and the body of its result. ctx
// can cancel it, with EAGAIN, only before it is sent. After that, Propose waits until the
// outcome is known or the front-end stops. EFENCED means that the command had no effect and a
// new session is needed. The command takes the turns of the ioqueue.User of ctx.
func (s *Session) Propose(ctx context.Context, b fsm.Body) (index uint64, body []byte, err error) {
	return s.ProposeFrom(ctx, &fsm.Origin{}, b)
}

// ProposeFrom is like Propose, with an origin that may be zero. If any writer has already
// executed the command for that origin, it returns the stored result instead.
func (s *Session) ProposeFrom(ctx context.Context, o *fsm.Origin, b fsm.Body) (index uint64, body []byte, err error) {
	user := ioqueue.UserOf(ctx)
	if s.lanes.Await(ctx, user, oneLane) != nil {
		return 0, nil, fmt.Errorf("writer: too many commands in flight: %w", cluster.EAGAIN)
	}
	defer s.lanes.Leave(oneLane)
	if ctx.Err() != nil {
		return 0, nil, fmt.Errorf("writer: canceled before the command was sent: %w", cluster.EAGAIN)
	}
	if s.Fenced() {
		return 0, nil, cluster.EFENCED
	}
	env := fsm.Envelope{Writer: s.id, Time: s.cfg.Now(), Origin: *o}
	s.mu.Lock()
	env.Lane, env.Seq = s.lane()
	env.LowWater = s.blobs.low
	s.mu.Unlock()

	cmd := fsm.AppendCommand(make([]byte, 0, 192), env, b)
	if len(cmd) > cluster.MaxCommand {
		s.release(env.Lane)
		return 0, nil, fmt.Errorf("writer: command of %d bytes exceeds the size limit: %w", len(cmd), cluster.EINVAL)
	}
	index, result, err := s.cfg.propose(user, cmd)
	if err != nil {
		if isRefusal(err) {
			s.release(env.Lane)
			return 0, nil, err
		}
		// The front-end is stopping. Keep the lane reserved, because its command may still
		// execute and must not be overtaken.
		return 0, nil, err
	}
	s.release(env.Lane)
	body, err = fsm.SplitResult(result)
	if errors.Is(err, cluster.EFENCED) {
		s.Fence()
	}
	return index, body, err
}

// abandonAfter is how long ProposeOrAbandon still waits after its context has ended.
const abandonAfter = 2 * time.Second

// ProposeOrAbandon is like Propose, but returns ctx.Err() if the outcome is still unknown shortly
// after ctx has ended, as it is while the node is cut off from the leader. The command keeps its
// lane and is retried, so it executes at most once, but possibly after the caller's later commands.
// It must therefore name no blobs, and must not be a client's change.
func (s *Session) ProposeOrAbandon(ctx context.Context, b fsm.Body) (uint64, []byte, error) {
	var index uint64
	var body []byte
	done := make(chan error, 1)
	go func() {
		var err error
		index, body, err = s.Propose(ctx, b)
		done <- err
	}()
	var abandon <-chan time.Time
	for ended := ctx.Done(); ; {
		select {
		case err := <-done:
			return index, body, err
		case <-ended:
			ended, abandon = nil, time.After(abandonAfter)
		case <-abandon:
			return 0, nil, ctx.Err()
		}
	}
}

// lane takes a lane and its next sequence number.
func (s *Session) lane() (uint16, uint64) {
	var l uint16
	if n := len(s.free); n > 0 {
		l, s.free = s.free[n-1], s.free[:n-1]
	} else {
		l = uint16(len(s.seqs))
		s.seqs = append(s.seqs, 0)
	}
	s.seqs[l]++
	return l, s.seqs[l]
}

func (s *Session) release(lane uint16) {
	s.mu.Lock()
	s.free = append(s.free, lane)
	s.mu.Unlock()
}

// Alloc returns a new blob id. The low-water mark cannot pass it until Finish.
func (s *Session) Alloc() (cluster.BlobID, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Fenced() {
		return 0, cluster.EFENCED
	}
	if s.blobs.next == math.MaxUint32 {
		s.Fence() // the ids are exhausted; the next session has new ones
		return 0, cluster.EFENCED
	}
	return cluster.MakeBlobID(s.id, s.blobs.alloc()), nil
}

// Finish declares blobs final: they were committed by a command whose result is known, or were
// abandoned. No later command may name them.
func (s *Session) Finish(ids ...cluster.BlobID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		if id.Writer() == s.id {
			s.blobs.finish(id.Counter())
		}
	}
}

// LowWater returns the counter below which all blobs are final.
func (s *Session) LowWater() uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.blobs.low
}

// Opened returns the index of the command that opened the session.
func (s *Session) Opened() uint64 { return s.opened }
