package faulttest

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A lockOracle checks the rule of locks: a lock ends only when its holder unlocks it, its client lease expires, its host
// restarts or an administrator revokes it, or when its holder does not reclaim it within the grace period of a recovery.
//
// An action says so before it causes one of these. Until then the holder relies on the lock, and a rival, which tests
// every lock each second, must never find it free. Afterwards the lock must become free, and an event must name
// its client and its file unless it was unlocked.
type lockOracle struct {
	c          *testCluster
	hosts      []*lockHost
	rival      *lockHost
	recovering atomic.Bool

	mu    sync.Mutex
	locks []*modelLock // those that are granted, and have not been seen to end
}

// lockFileName is the name of each locked file. It has a directory of its own.
const lockFileName = "file"

// A modelLock is a lock of a whole file.
type modelLock struct {
	host      *lockHost
	volume    string
	dir       string // with the volume
	dirFH, fh client.FH
	shared    bool
	kerberos  bool // its user needs a ticket
	ruled     bool // a rule deletes its directory as soon as the lock ends

	// Only the scenario's goroutine uses these.
	sealed   bool
	listedAs string // the holder's id in `hawser locks list`

	// These belong to the host's turn.
	progress         lockProgress
	open, state      client.Stateid
	openSeq, lockSeq uint32

	reliedOn atomic.Bool
	seenHeld atomic.Int64 // when the rival began its latest test that found the lock, in Unix nanoseconds
	seenFree atomic.Bool
}

// A lockProgress says how much of a lock the server has, as far as the host knows.
type lockProgress int

const (
	unopened lockProgress = iota
	opened
	locked
)

func (k *modelLock) path() string { return path.Join(k.dir, lockFileName) }

func (k *modelLock) String() string { return fmt.Sprintf("the lock of %s by %s", k.path(), k.host) }

func (k *modelLock) hasTicket() bool { return !k.kerberos || !k.host.ticketExpired.Load() }

func (k *modelLock) lockRange() client.Range {
	r := wholeFile
	if k.shared {
		r.Type = proto.ReadLt
	}
	return r
}

func anyLock(*modelLock) bool { return true }

func (o *lockOracle) violate(format string, args ...any) {
	o.c.audit.report(fmt.Errorf(format, args...))
}

func (o *lockOracle) add(k *modelLock) {
	o.mu.Lock()
	defer o.mu.Unlock()
	k.reliedOn.Store(true)
	o.locks = append(o.locks, k)
}

func (o *lockOracle) remove(k *modelLock) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.locks = slices.DeleteFunc(o.locks, func(other *modelLock) bool { return other == k })
}

func (o *lockOracle) watched(match func(*modelLock) bool) []*modelLock {
	o.mu.Lock()
	all := slices.Clone(o.locks)
	o.mu.Unlock()
	return slices.DeleteFunc(all, func(k *modelLock) bool { return !match(k) })
}

// held returns the matching locks that their holders rely on.
func (o *lockOracle) held(match func(*modelLock) bool) []*modelLock {
	return o.watched(func(k *modelLock) bool { return k.reliedOn.Load() && match(k) })
}

// mustReclaim is called when a server has dropped a lock. Only a recovery may put a lock at that risk.
func (o *lockOracle) mustReclaim(k *modelLock) {
	if !o.recovering.Load() {
		o.violate("the server has lost its state within its lease: %s must be reclaimed without a recovery", k)
	}
}

// giveUp is called when a reclaim has failed. That is permitted only without a ticket.
func (o *lockOracle) giveUp(k *modelLock, cause error) {
	if !errors.Is(cause, errTicketExpired) {
		o.violate("the server has lost its state within its lease: %s cannot be reclaimed: %v", k, cause)
	}
	k.reliedOn.Store(false)
}

// testAll is the rival's work in one pool. A test waits for the end of a grace period, and then comes first.
func (o *lockOracle) testAll(l *hostLease) error {
	for _, k := range o.watched(anyLock) {
		var isLocked bool
		began := time.Now()
		err := l.do(func() (err error) {
			isLocked, err = l.isLocked(k.fh)
			return err
		})
		deleted := errors.Is(err, proto.ErrStale)
		switch {
		case errors.Is(err, proto.ErrMoved):
		case err != nil && !deleted:
			return err
		case isLocked:
			k.seenHeld.Store(began.UnixNano())
		case !k.reliedOn.Load():
			k.seenFree.Store(true)
		case deleted:
			o.violate("a rule has deleted the file under %s", k)
		default:
			o.violate("mutual exclusion is broken: a rival finds no trace of %s at %s", k, l.server)
		}
	}
	return l.do(l.renew)
}

// checkLocks waits until the rival has tested each lock again.
func (w *world) checkLocks() {
	since := time.Now().UnixNano()
	w.await(func() string {
		if untested := w.locks.held(func(k *modelLock) bool { return k.seenHeld.Load() < since }); len(untested) > 0 {
			return fmt.Sprintf("no pool answers the test of %s", untested[0])
		}
		return ""
	})
}

// listed returns what `hawser locks list` shows for the file of a lock.
func (w *world) listed(k *modelLock) []api.Lock {
	all := administer(w, w.admin().Locks, "/"+k.volume).Locks
	return slices.DeleteFunc(all, func(l api.Lock) bool { return l.Path != k.path() })
}

// permitLoss lets the server take some locks away.
func (w *world) permitLoss(locks ...*modelLock) {
	w.noteHolders(locks...)
	for _, k := range locks {
		k.reliedOn.Store(false)
	}
}

// noteHolders checks that some locks are listed, and lets events name their holders by the listed ids.
func (w *world) noteHolders(locks ...*modelLock) {
	for _, k := range locks {
		list := w.listed(k)
		if len(list) != 1 {
			w.fail("%s is listed as %+v", k, list)
		}
		k.listedAs = list[0].Client
	}
}

// awaitLoss waits for the end of some locks that the server takes away. An event may name a client whose record is gone by its id.
func (w *world) awaitLoss(locks ...*modelLock) {
	for _, k := range locks {
		w.awaitEnd(k)
		w.await(func() string {
			named := w.clientEvents(k.path(), k.host.addr.String()) > 0 || k.listedAs != "" && w.clientEvents(k.path(), k.listedAs) > 0
			if !named {
				return fmt.Sprintf("no event names the client and the file of %s; %d name the file", k, w.clientEvents(k.path()))
			}
			return ""
		})
	}
}

// awaitEnd waits until the rival finds a lock free, and its rule has deleted the directory.
func (w *world) awaitEnd(k *modelLock) {
	w.await(func() string {
		if !k.seenFree.Load() {
			return fmt.Sprintf("%s has ended, but the rival is still refused; it is listed as %+v", k, w.listed(k))
		}
		if k.ruled && administer(w, w.admin().Directory, k.dir) != nil {
			return fmt.Sprintf("%s is not deleted by %+v", k.dir, administer(w, w.admin().LifecycleRules, path.Dir(k.dir)))
		}
		return ""
	})
	w.locks.remove(k)
}
