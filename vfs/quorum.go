package vfs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// ErrNoQuorum refuses a repeatable request that has changed nothing; see Request.SetRepeatable.
var ErrNoQuorum = fmt.Errorf("vfs: the volume has no quorum: %w", cluster.EAGAIN)

// QuorumFS is the part of FS that detects that one volume has lost its quorum while the others work.
type QuorumFS interface {
	// LostQuorum waits for a volume's quorum, and reports whether it has given up as with ErrNoQuorum.
	LostQuorum(ctx context.Context, id VolumeID) bool
	// AwaitQuorum waits for a volume's quorum, however long that takes.
	AwaitQuorum(ctx context.Context, id VolumeID) error
	// AnyQuorumLost reports whether LostQuorum would return true at once for some volume.
	AnyQuorumLost() bool
	// SyncedAfter reports whether the local replica has applied a read index that was requested after t,
	// which is a time of package leaseclock. It does not wait.
	SyncedAfter(id VolumeID, t time.Duration) bool
	// UnknownOrigin reports whether neither the local replica nor a finished command of this front-end has
	// a result for the request with origin o. It does not wait.
	UnknownOrigin(id VolumeID, o Origin) bool
}

// LostQuorum implements QuorumFS.
func (s *System) LostQuorum(ctx context.Context, id VolumeID) bool {
	m := (*s.mounts.Load())[id]
	if m == nil {
		return false
	}
	_, err := m.replica.readIndexFor(newRepeatable(ctx))
	return errors.Is(err, ErrNoQuorum)
}

// AwaitQuorum implements QuorumFS.
func (s *System) AwaitQuorum(ctx context.Context, id VolumeID) error {
	m := (*s.mounts.Load())[id]
	if m == nil {
		return cluster.ESTALE
	}
	_, err := m.replica.readIndex(ctx)
	return err
}

// AnyQuorumLost implements QuorumFS.
func (s *System) AnyQuorumLost() bool { return s.lostQuorums.Load() > 0 }

// SyncedAfter implements QuorumFS.
func (s *System) SyncedAfter(id VolumeID, t time.Duration) bool {
	m := (*s.mounts.Load())[id]
	return m != nil && m.replica.synced.after(t)
}

// UnknownOrigin implements QuorumFS. It reads the replica last, because a command leaves the list of
// unapplied origins only when the replica has its result.
func (s *System) UnknownOrigin(id VolumeID, o Origin) bool {
	m := (*s.mounts.Load())[id]
	if m == nil || m.replica.unapplied.has(o) {
		return false
	}
	seq, sum, found := fsm.LoadSlot(m.View.Reader, o.Session, o.Slot)
	return !found || seq != o.Seq || sum != o.Sum
}

// countLoss counts a volume without a quorum until its result is called. The first loss has all volumes
// checked together, so that work which visits them in turn does not wait for each lost one.
func (s *System) countLoss() (end func()) {
	if s.lostQuorums.Add(1) == 1 {
		for _, m := range s.list() {
			s.tasks.Go(func() { s.LostQuorum(m.base, m.ID) })
		}
	}
	return func() { s.lostQuorums.Add(-1) }
}

// newRepeatable returns a request of the server itself that fails with ErrNoQuorum instead of waiting.
func newRepeatable(ctx context.Context) *Request { return &Request{ctx: ctx, repeatable: true} }

// awaitGroup calls await, which waits for the volume's group. A repeatable request gives up after ioqueue.MaxWait,
// because other volumes need its session slot and its memory. Later repeatable requests fail at once, until the
// quorum returns. A node without its serving lease serves no other volume either, so its requests keep waiting.
func (rep *replica) awaitGroup(r *Request, await func(context.Context) error) error {
	if !r.repeatable {
		return await(r.ctx)
	}
	for !rep.noQuorum.Load() {
		ctx, cancel := context.WithTimeout(r.ctx, ioqueue.MaxWait)
		err := await(ctx)
		timedOut := err != nil && ctx.Err() != nil && r.ctx.Err() == nil
		cancel()
		if !timedOut {
			return err
		}
		serving := rep.cfg.FrontEnd.AwaitLease(ctx) // it does not wait, because ctx has ended
		if serving && rep.noQuorum.CompareAndSwap(false, true) {
			endLoss := rep.countLoss()
			rep.tasks.Go(func() {
				_, _ = rep.readIndex(rep.base) // after an error, the next request asks for itself
				rep.noQuorum.Store(false)
				endLoss()
			})
		}
	}
	return ErrNoQuorum
}

// unappliedOrigins lists the requests whose commands this front-end has executed ahead of its replica.
type unappliedOrigins struct {
	mu   sync.Mutex
	list []executedOrigin
}

type executedOrigin struct {
	origin Origin
	index  uint64
}

// add records a command's origin unless the replica has applied its index, and forgets applied commands.
func (u *unappliedOrigins) add(o Origin, index, applied uint64) {
	if index <= applied {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.list) == cap(u.list) {
		u.list = slices.DeleteFunc(u.list, func(e executedOrigin) bool { return e.index <= applied })
	}
	u.list = append(u.list, executedOrigin{origin: o, index: index})
}

func (u *unappliedOrigins) has(o Origin) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.ContainsFunc(u.list, func(e executedOrigin) bool { return e.origin == o })
}
