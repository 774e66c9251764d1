package segment

import (
	"cmp"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
)

// A state says what a store can do. The table transitions has all changes of state. The usual paths are:
//
//	a start            opening, serving
//	a corrupt index    serving, rebuilding, serving
//	an error passes    serving, failed, flushing, offline, reopening, returning, serving
//	a read-only disk   opening or reopening, offline, failed
type state uint8

const (
	stateOpening        state = iota // Open is loading the store
	stateServing                     // the only state that accepts writes
	stateRebuilding                  // a corrupt index is being replaced
	stateFailed                      // out of service after an error, but readable
	stateFlushing                    // failed, and saving its index to shorten the reopening
	stateOffline                     // failed, and not readable until a load succeeds
	stateReopening                   // being loaded after a failure, without a new error so far
	stateReturning                   // loaded and readable, but out of service until Options.Reopened returns
	stateRetired                     // out of service permanently, but readable
	stateRetiredOffline              // retired, and not readable unless a load in progress succeeds
)

// A trigger is an event that can change a store's state.
type trigger uint8

const (
	onLoaded  trigger = iota // a load has succeeded
	onError                  // the disk has returned an error; see Store.fail
	onFlush                  // a failed disk has passed its probes
	onSuspend                // the index is about to be closed for another load
	onRetry                  // the failed store's files are closed, so any further error is a new one
	onReturn                 // Options.Reopened has returned
	onRetire                 // see Store.Retire
)

// transitions has the next state for each state and trigger. A state ignores the triggers that it does
// not list, so a failure keeps its first cause, and nothing ends a retirement. Any goroutine may cause
// onError and onRetire. The other triggers come from Open, and then from the maintenance goroutine.
var transitions = map[state]map[trigger]state{
	stateOpening:        {onLoaded: stateServing, onError: stateOffline},
	stateServing:        {onSuspend: stateRebuilding, onError: stateFailed, onRetire: stateRetired},
	stateRebuilding:     {onLoaded: stateServing, onError: stateOffline, onRetire: stateRetiredOffline},
	stateFailed:         {onFlush: stateFlushing, onSuspend: stateOffline, onRetire: stateRetired},
	stateFlushing:       {onSuspend: stateOffline, onRetire: stateRetired},
	stateOffline:        {onRetry: stateReopening, onLoaded: stateFailed, onRetire: stateRetiredOffline},
	stateReopening:      {onLoaded: stateReturning, onError: stateOffline, onRetire: stateRetiredOffline},
	stateReturning:      {onReturn: stateServing, onError: stateFailed, onRetire: stateRetired},
	stateRetired:        {onSuspend: stateRetiredOffline},
	stateRetiredOffline: {onLoaded: stateRetired},
}

// loaded reports whether operations may use the index and the segments.
func (st state) loaded() bool {
	switch st {
	case stateServing, stateFailed, stateFlushing, stateReturning, stateRetired:
		return true
	}
	return false
}

// A health is a store's state with its reasons. It is replaced as a whole, so that readers need no lock.
type health struct {
	state state
	cause error // why the store is out of service; nil while it is opening, serving or rebuilding

	// A disk can hang or lack inodes in any state, and the store continues in that state afterwards.
	unresponsive error // see watch.go
	noInodes     bool  // see inodes.go
}

// after returns the health that follows a trigger. Only onError and onRetire have a cause.
func (h health) after(t trigger, cause error) health {
	next, ok := transitions[h.state][t]
	if !ok {
		return h
	}
	h.state = next
	h.cause = cmp.Or(cause, h.cause)
	if next == stateServing {
		h.cause = nil
	}
	return h
}

// changeHealth applies a change atomically, and returns the previous health. It may call change repeatedly.
func (s *Store) changeHealth(change func(*health)) health {
	for {
		before := s.health.Load()
		next := *before
		change(&next)
		if s.health.CompareAndSwap(before, &next) {
			return *before
		}
	}
}

// transition applies a trigger, and reports whether the state has changed.
func (s *Store) transition(t trigger, cause error) bool {
	before := s.changeHealth(func(h *health) { *h = h.after(t, cause) })
	_, changed := transitions[before.state][t]
	return changed
}

func (s *Store) state() state { return s.health.Load().state }

// Failed returns the reason why the store is out of service, or nil. The failure lasts until the
// store is reopened; see Options.HoldDown.
func (s *Store) Failed() error { return s.health.Load().cause }

// loadFailure returns the error that has taken the store out of service during the current load, or nil.
func (s *Store) loadFailure() error {
	if h := s.health.Load(); h.state == stateOffline {
		return h.cause
	}
	return nil
}

// fail takes the store out of service.
func (s *Store) fail(what string, err error) error {
	return s.takeOutOfService(onError, what, err)
}

// takeOutOfService applies onError or onRetire, and returns the reason why the store is out of service.
func (s *Store) takeOutOfService(t trigger, what string, err error) error {
	err = s.outOfService(what, err)
	if s.transition(t, err) {
		s.log.Error("disk failed and is out of service", event.Disk.Attr(), "what", what, "err", err)
		s.wakeUp()
	}
	return cmp.Or(s.Failed(), err)
}

func (s *Store) outOfService(what string, err error) error {
	return fmt.Errorf("segment: disk %s is out of service: %s: %w: %w", s.dir, what, err, cluster.EDISK)
}
