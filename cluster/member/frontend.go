package member

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// frontEnd connects the NFS front-end to the cluster. It holds its callbacks, notifies
// it of identity changes and carries requests between front-ends.
type frontEnd struct {
	*env
	lease   *servingLease
	groups  *groupSet
	locator *locator

	mu      sync.Mutex
	release []*releaseFunc
	expire  []*func(context.Context, uint64) bool
	message []*func(context.Context, Message) error
	move    []*moveFunc
	handing map[cluster.IdentityID]bool // identities whose handoff is in progress

	notifying  chanMutex // guards the fields below, and serializes the callbacks
	onIdentity []*func(registry.Identity)
	notified   map[cluster.IdentityID]registry.Identity
	revision   fsm.Revision // of notified
}

// A chanMutex is a mutex that lets virtual time advance while goroutines wait for it
// (see testing/synctest). Its capacity must be 1.
type chanMutex chan struct{}

func (m chanMutex) Lock()   { m <- struct{}{} }
func (m chanMutex) Unlock() { <-m }

// present reports whether a front-end is registered.
func (fe *frontEnd) present() bool {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	return len(fe.release) > 0
}

// beginRelease starts the handoff of an identity. It returns false if one is already in
// progress.
func (fe *frontEnd) beginRelease(id cluster.IdentityID) bool {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	if fe.handing[id] {
		return false
	}
	if fe.handing == nil {
		fe.handing = map[cluster.IdentityID]bool{}
	}
	fe.handing[id] = true
	return true
}

func (fe *frontEnd) endRelease(id cluster.IdentityID) {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	delete(fe.handing, id)
}

// add appends a hook to a list, and returns a function that removes it.
func add[F any](mu *sync.Mutex, list *[]*F, fn F) (cancel func()) {
	hook := &fn
	mu.Lock()
	defer mu.Unlock()
	*list = append(slices.Clone(*list), hook)
	return func() {
		mu.Lock()
		defer mu.Unlock()
		*list = slices.DeleteFunc(slices.Clone(*list), func(h *F) bool { return h == hook })
	}
}

// latest returns the most recently added hook, or nil.
func latest[F any](mu *sync.Mutex, list *[]*F) *F {
	mu.Lock()
	defer mu.Unlock()
	if len(*list) == 0 {
		return nil
	}
	return (*list)[len(*list)-1]
}

// OnIdentity implements [Node.OnIdentity].
func (fe *frontEnd) OnIdentity(fn func(registry.Identity)) (cancel func()) {
	fe.notifyIdentities()
	fe.notifying.Lock()
	defer fe.notifying.Unlock()
	for _, id := range slices.Sorted(maps.Keys(fe.notified)) {
		fn(fe.notified[id])
	}
	hook := &fn
	fe.onIdentity = append(slices.Clone(fe.onIdentity), hook)
	return func() {
		fe.notifying.Lock()
		defer fe.notifying.Unlock()
		fe.onIdentity = slices.DeleteFunc(slices.Clone(fe.onIdentity), func(o *func(registry.Identity)) bool { return o == hook })
	}
}

// notifyIdentities calls the hooks for the identities that changed since the last call. When it
// returns, they have seen every change that this node had applied when it was called.
func (fe *frontEnd) notifyIdentities() {
	fe.notifying.Lock()
	defer fe.notifying.Unlock()
	r, err := fe.groups.Registry()
	if err != nil {
		return
	}
	revision := r.Revision()
	if revision.Same(fe.revision) {
		return
	}
	fe.revision = revision
	now := map[cluster.IdentityID]registry.Identity{}
	changed := []registry.Identity{}
	for _, i := range r.Identities() {
		now[i.ID] = i
		if old, ok := fe.notified[i.ID]; !ok || !old.Equal(&i) {
			changed = append(changed, i)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(fe.notified)) {
		if _, ok := now[id]; !ok {
			gone := fe.notified[id]
			gone.Node, gone.Retired, gone.Serving = "", true, false
			changed = append(changed, gone)
		}
	}
	fe.notified = now
	for _, i := range changed {
		for _, fn := range fe.onIdentity {
			(*fn)(i)
		}
	}
}

// addRelease registers a front-end by its release callback.
func (fe *frontEnd) addRelease(fn releaseFunc) (cancel func()) { return add(&fe.mu, &fe.release, fn) }

// releaseHook returns the current release callback, or nil.
func (fe *frontEnd) releaseHook() *releaseFunc { return latest(&fe.mu, &fe.release) }
