package nlm

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

const (
	maxHoldings  = 65536 // locks and shares of one client address
	recountEvery = 1024  // requests of one address, at most
)

// checkLimit returns ENOSPC if the caller's address may add no lock or share. Counting
// takes a scan, so one count admits several requests, and the limit is approximate.
func (r *request) checkLimit() error {
	if credit, ok := r.credits.get(r.Addr); ok && credit.Add(-1) >= 0 {
		return nil
	}
	first, last := r.key.Clients(r.Addr)
	n, err := r.cfg.FS.CountHoldings(r.req, first, last)
	if err != nil {
		return err
	}
	if n >= r.limit {
		r.warnLimit.Do(func() {
			r.cfg.Logger.Warn("an NFSv3 client has reached its lock limit; see `hawser locks list`", "client", r.Addr, "limit", r.limit)
		})
		return cluster.ENOSPC
	}
	credit := new(atomic.Int32)
	credit.Store(int32(min(r.limit-n, recountEvery) - 1))
	r.credits.put(r.Addr, credit)
	return nil
}

// checkLockLimit exempts a lock that the owner already holds, as in a retransmission.
func (r *request) checkLockLimit() error {
	limit := r.checkLimit()
	if errors.Is(limit, cluster.ENOSPC) {
		if held, err := r.held(); held || err != nil {
			return err
		}
	}
	return limit
}

// checkUnlockLimit applies the limit only to an unlock that splits a lock in two.
func (r *request) checkUnlockLimit() error {
	if r.offset == 0 || r.length == 0 || !errors.Is(r.checkLimit(), cluster.ENOSPC) {
		return nil
	}
	own, err := r.cfg.FS.OwnerLocks(r.req, r.file, r.want.Owner)
	if slices.ContainsFunc(own, func(l vfs.Lock) bool { return l.Start < r.want.Start && r.want.End < l.End }) {
		return cluster.ENOSPC
	}
	return err
}
