package vfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/runqueue"
)

// A replica decides when this node's copy of a volume is recent enough for a request, and answers
// queries that need nothing but that copy.
type replica struct {
	*env
	mirror *mirrorGate

	own    atomic.Uint64 // index of this front-end's last command
	synced syncPoint     // when the last applied read index was requested

	// noQuorum is set from when a request gives up on the group until the group provides a read index.
	noQuorum  atomic.Bool
	countLoss func() (end func()) // System.countLoss
	unapplied unappliedOrigins

	// resumes spaces the requests that one read index or one applied batch wakes together.
	resumes runqueue.Gate
}

// again converts an error for the client. It keeps ErrNoQuorum and an Errno other than EFENCED and ERETRY, and
// turns anything else into EAGAIN.
func again(doing string, err error) error {
	if errors.Is(err, ErrNoQuorum) {
		return err
	}
	if e, ok := errors.AsType[cluster.Errno](err); ok && e != cluster.EFENCED && e != cluster.ERETRY {
		return e
	}
	return fmt.Errorf("vfs: %s: %v: %w", doing, err, cluster.EAGAIN)
}

// strict waits until the local replica can serve linearizable reads for r. It obtains at most
// one read index per request.
func (rep *replica) strict(r *Request) error {
	a := r.on(rep.ID)
	if a.strict {
		return rep.wait(r, a)
	}
	defer r.trace.Enter(r.trace.Enter(optrace.Raft))
	r.endListing()
	begin := rep.cfg.instant()
	index, err := rep.readIndexFor(r)
	if err != nil {
		return again("obtaining a read index", err)
	}
	rep.resumes.Pass()
	a.index, a.strict, a.here = max(a.index, index), true, false
	if err := rep.wait(r, a); err != nil {
		return err
	}
	rep.synced.set(begin)
	return nil
}

// strictFor is like strict, but does not wait for commands that affect only inodes other than ino,
// nor for the one that creates ino. volume/scope.go says what may be read afterwards.
func (rep *replica) strictFor(r *Request, ino Ino) error {
	if r.rightsOnly {
		ino = volume.RightsScope
	}
	if a := r.on(rep.ID); !a.strict {
		forInode, forAll := rep.Lease.Current(uint64(ino))
		// The obstacle is often the client's previous change, which the replica is about to apply.
		// A read index would be no lower than that, so the question can wait.
		if own := rep.own.Load(); !forInode && own > rep.Group.Applied() {
			if err := rep.wait(r, &readState{index: own}); err != nil {
				return err
			}
			forInode, forAll = rep.Lease.Current(uint64(ino))
		}
		if forInode {
			a.strict = forAll
			return rep.wait(r, a)
		}
	}
	return rep.strict(r)
}

// findCurrent returns a live inode, or false if it was gone when r began or has gone since.
func (rep *replica) findCurrent(r *Request, f File) (Attr, bool, error) {
	if err := rep.strictFor(r, f.Ino); err != nil {
		return Attr{}, false, err
	}
	a, ok := rep.peek(f)
	if ok || mutation.UnknownInode.Broken() {
		return a, ok, nil
	}
	// Another node may have given out the handle of a file whose Create this one has yet to apply.
	if err := rep.strict(r); err != nil {
		return Attr{}, false, err
	}
	a, ok = rep.peek(f)
	return a, ok, nil
}

// readIndexFor is readIndex for a request; see awaitGroup. It starts no timer while the read lease suffices.
func (rep *replica) readIndexFor(r *Request) (index uint64, err error) {
	if r.repeatable {
		if index, ok := rep.Lease.LocalIndex(); ok {
			return index, nil
		}
	}
	err = rep.awaitGroup(r, func(ctx context.Context) (err error) {
		index, err = rep.readIndex(ctx)
		return err
	})
	return index, err
}

// readIndex returns an index at which a client's read is linearizable.
//
// If a node fails while it holds a read lease, the volume's writes wait once, for about 150 ms. If a hypervisor
// hides a pause from a node, the node can return stale results for up to 120 ms, or for 2 s in a relaxed READ or a
// deleted snapshot, or for 3 s in a tree that was unsealed meanwhile.
func (rep *replica) readIndex(ctx context.Context) (uint64, error) {
	return rep.Lease.ReadIndex(ctx)
}

// syncWithQuorum applies everything that was committed before the call. It relies on no
// clock, so it may decide whether a file is kept.
func (rep *replica) syncWithQuorum(ctx context.Context) error {
	index, err := rep.Group.ReadIndex(ctx)
	if err != nil {
		return again("obtaining a read index", err)
	}
	return rep.wait(NewRequest(ctx, Cred{}), &readState{index: index})
}

// settle waits until the local replica has applied the index at which r reads.
func (rep *replica) settle(r *Request) error { return rep.wait(r, r.on(rep.ID)) }

// settleOwn waits until the local replica has applied the changes of this front-end and of r.
func (rep *replica) settleOwn(r *Request) error {
	if r.rightsOnly {
		return rep.strictFor(r, volume.RightsScope)
	}
	a := r.on(rep.ID)
	if own := rep.own.Load(); own > a.index {
		a.index, a.here = own, false
	}
	return rep.wait(r, a)
}

// relaxed waits until the local replica lags by at most Config.Stale, and has applied the
// changes of this front-end and of r.
func (rep *replica) relaxed(r *Request) error {
	a := r.on(rep.ID)
	if own := rep.own.Load(); own > a.index {
		a.index, a.here = own, false
	}
	if !a.strict && (r.fresh || !rep.recent()) {
		return rep.strict(r)
	}
	return rep.wait(r, a)
}

// recent reports whether the local replica lags by at most Config.Stale.
func (rep *replica) recent() bool { return rep.synced.within(rep.cfg.Stale, rep.cfg.instant()) }

func (rep *replica) wait(r *Request, a *readState) error {
	if a.here {
		return nil
	}
	if rep.Group.Applied() < a.index {
		defer r.trace.Enter(r.trace.Enter(optrace.Raft))
		r.endListing()
		err := rep.awaitGroup(r, func(ctx context.Context) error { return rep.Group.WaitApplied(ctx, a.index) })
		if err != nil {
			return again("waiting for the local replica to catch up", err)
		}
		rep.resumes.Pass()
	}
	a.here = true
	return nil
}

// executed records the index of one of this front-end's commands.
func (rep *replica) executed(index uint64) {
	for {
		old := rep.own.Load()
		if old >= index || rep.own.CompareAndSwap(old, index) {
			break
		}
	}
}

// peek returns a live inode from the local replica, without waiting.
func (rep *replica) peek(f File) (Attr, bool) {
	a, ok := rep.View.Inode(f.Ino)
	return a, ok && a.Gen == f.Gen && f.Live()
}

// viewOf returns the view that has f's records, or ESTALE if this node lacks f's snapshot.
// What is read from it must pass confirm before it reaches a client.
func (rep *replica) viewOf(f File) (volume.View, error) {
	if f.Live() {
		return rep.View, nil
	}
	view, err := rep.View.At(f.Snapshot)
	return view.View, err
}

// confirm returns ESTALE if f's snapshot has been deleted, and otherwise err.
func (rep *replica) confirm(f File, err error) error {
	_, deleted := rep.viewOf(f)
	return cmp.Or(deleted, err)
}
