package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A Range is a range of bytes to be locked.
type Range struct {
	Type   uint32 // proto.ReadLt or WriteLt
	Offset uint64
	Length uint64 // ^0 extends to any end of the file
}

// A Denied is the error of a lock that conflicts with another.
type Denied struct {
	Range
	Client uint64
	Owner  []byte
}

// Error describes the conflicting lock.
func (d *Denied) Error() string {
	return fmt.Sprintf("nfs: locked by %q: type %d, offset %d, length %d", d.Owner, d.Type, d.Offset, d.Length)
}

// Unwrap returns NFS4ERR_DENIED.
func (d *Denied) Unwrap() error { return proto.ErrDenied }

func getDenied(d *xdr.Decoder) error {
	e := &Denied{}
	e.Offset, e.Length, e.Type = d.Uint64(), d.Uint64(), d.Uint32()
	e.Client = d.Uint64()
	e.Owner = append([]byte(nil), d.Opaque(proto.OpaqueLimit)...)
	if d.Err() != nil {
		return d.Err()
	}
	return e
}

// A lockState is what a lock owner has locked in a file.
type lockState struct {
	state Stateid
	held  []Range // disjoint
}

// Lock locks a range for an owner without waiting. A conflict yields a *Denied.
func (f *File) Lock(ctx context.Context, owner string, l Range) error {
	if f.c.opt.V40 {
		s, err := f.lock40(ctx, owner, l)
		if err == nil {
			f.locked(owner, s, l)
		}
		return err
	}
	return f.with(func(open Stateid) error {
		lock := f.lockStateid(owner)
		ops := NewCompound().PutFH(f.fh).Lock(f.c.ID(), &l, open, lock, []byte(owner), false)
		return f.c.run(ctx, ops, func(r *Results) error {
			s, err := lockResult(r)
			if err == nil {
				f.locked(owner, s, l)
			}
			return err
		})
	})
}

// pollLock is how often a lock waiter retries without a notification.
const pollLock = 10 * time.Second

// LockWait is like Lock, but waits until ctx ends, as fcntl(F_SETLKW) does. It retries after
// each CB_NOTIFY_LOCK, and periodically.
func (f *File) LockWait(ctx context.Context, owner string, l Range) error {
	want := l
	switch l.Type {
	case proto.ReadLt:
		want.Type = proto.ReadwLt
	case proto.WriteLt:
		want.Type = proto.WritewLt
	}
	told, done := f.c.cb.wait(f.fh, owner)
	defer done()
	t := time.NewTicker(pollLock)
	defer t.Stop()
	for spins := false; ; {
		if err := f.Lock(ctx, owner, want); !errors.Is(err, proto.ErrDenied) {
			return err
		}
		if spins {
			continue
		}
		select {
		case <-told:
			spins = f.c.opt.Linux == CentOS7
		case <-f.c.cb.summoned:
		case <-t.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// locked remembers a lock that was granted.
func (f *File) locked(owner string, s Stateid, l Range) {
	f.mu.Lock()
	defer f.mu.Unlock()
	ls := f.locks[owner]
	if ls == nil {
		ls = &lockState{}
		f.locks[owner] = ls
	}
	ls.state = s
	ls.unlocked(l) // a lock replaces the owner's earlier ones in its range
	ls.held = append(ls.held, l)
}

// lockStateid returns the lock stateid of an owner, or nil if it has none yet.
func (f *File) lockStateid(owner string) *Stateid {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ls := f.locks[owner]; ls != nil {
		return new(ls.state)
	}
	return nil
}

// lockResult decodes the results of PUTFH and LOCK.
func lockResult(r *Results) (Stateid, error) {
	if _, err := r.OK(proto.OpPutfh); err != nil {
		return Stateid{}, err
	}
	d, status, err := r.Next(proto.OpLock)
	switch {
	case err != nil:
		return Stateid{}, err
	case status == proto.ErrDenied:
		return Stateid{}, getDenied(d)
	case status != proto.OK:
		return Stateid{}, &OpError{Op: proto.OpLock, Status: status}
	}
	return GetStateid(d), nil
}

// Unlock unlocks a range for an owner that has locked something in the file.
func (f *File) Unlock(ctx context.Context, owner string, l Range) error {
	return f.with(func(Stateid) error {
		lock := f.lockStateid(owner)
		if lock == nil {
			return fmt.Errorf("nfs: lock-owner %q holds no locks", owner)
		}
		if f.c.opt.V40 {
			s, err := f.unlock40(ctx, owner, l, *lock)
			if err == nil {
				f.released(owner, s, l)
			}
			return err
		}
		ops := NewCompound().PutFH(f.fh).Unlock(&l, *lock)
		return f.c.query(ctx, ops, func(d *xdr.Decoder) { f.released(owner, GetStateid(d), l) })
	})
}

// released remembers that a range was unlocked.
func (f *File) released(owner string, s Stateid, l Range) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ls := f.locks[owner]; ls != nil {
		ls.state = s
		ls.unlocked(l)
	}
}

// unlocked cuts l out of the held ranges.
func (ls *lockState) unlocked(l Range) {
	var kept []Range
	for _, h := range ls.held {
		if h.Offset < l.Offset {
			kept = append(kept, h.between(h.Offset, min(h.last(), l.Offset-1)))
		}
		if h.last() > l.last() {
			kept = append(kept, h.between(max(h.Offset, l.last()+1), h.last()))
		}
	}
	ls.held = kept
}

// last returns the offset of the last byte of l, which the server has accepted.
func (l Range) last() uint64 {
	if l.Length == math.MaxUint64 {
		return math.MaxUint64
	}
	return l.Offset + l.Length - 1
}

// between returns a range of l's type with the given first and last bytes.
func (l Range) between(first, last uint64) Range {
	if last == math.MaxUint64 {
		return Range{l.Type, first, math.MaxUint64}
	}
	return Range{l.Type, first, last - first + 1}
}

// TestLock returns a lock that conflicts with l, or nil.
func (c *Client) TestLock(ctx context.Context, fh FH, owner string, l Range) (conflict *Denied, err error) {
	ops := NewCompound().PutFH(fh).TestLock(c.ID(), &l, []byte(owner))
	err = c.run(ctx, ops, func(r *Results) error {
		if _, err := r.OK(proto.OpPutfh); err != nil {
			return err
		}
		d, status, err := r.Next(proto.OpLockt)
		switch {
		case err != nil:
			return err
		case status == proto.ErrDenied:
			if err := getDenied(d); !errors.As(err, &conflict) {
				return err
			}
		case status != proto.OK:
			return &OpError{Op: proto.OpLockt, Status: status}
		}
		return nil
	})
	return conflict, err
}

// reclaim reclaims all open files and their locks in session s, after the
// server has lost them (RFC 8881 §8.4.2). A file that is gone is forgotten.
func (c *Client) reclaim(ctx context.Context, s *session) error {
	c.mu.Lock()
	files := slices.Collect(maps.Keys(c.files))
	c.mu.Unlock()
	for _, f := range files {
		err := f.reclaim(ctx, c, s)
		switch {
		case err == nil:
		case errors.Is(err, proto.ErrStale), errors.Is(err, proto.ErrMoved), errors.Is(err, proto.ErrNoGrace),
			errors.Is(err, proto.ErrReclaimBad), errors.Is(err, proto.ErrReclaimConflict):
			f.Forget() // its next use fails with BAD_STATEID
		default:
			return err
		}
	}
	return nil
}

// reclaim reclaims one file and its locks in a session of c.
func (f *File) reclaim(ctx context.Context, c *Client, s *session) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	how := OpenHow{Access: f.how.Access, Deny: f.how.Deny, Owner: f.how.Owner, Claim: proto.ClaimPrevious}
	r, err := c.doOn(ctx, s, NewCompound().PutFH(f.fh).Open(c.ID(), "", &how))
	if err != nil {
		return err
	}
	defer r.Release()
	d, err := r.OK(proto.OpPutfh, proto.OpOpen)
	if err != nil {
		return err
	}
	if f.state, _, err = getOpenDelegation(d); err != nil {
		return err
	}
	for owner, ls := range f.locks {
		if len(ls.held) == 0 {
			delete(f.locks, owner)
		}
		for i := range ls.held {
			ops := NewCompound().PutFH(f.fh)
			if i == 0 {
				ops.Lock(c.ID(), &ls.held[i], f.state, nil, []byte(owner), true)
			} else {
				ops.Lock(c.ID(), &ls.held[i], Stateid{}, &ls.state, nil, true)
			}
			lr, err := c.doOn(ctx, s, ops)
			if err != nil {
				return err
			}
			ls.state, err = lockResult(lr)
			lr.Release()
			if err != nil {
				return err
			}
		}
	}
	return nil
}
