// Package recall recalls the delegations that conflict with an operation, on whichever
// node they were granted. The operation may belong to any protocol and needs no client
// state. The protocol that granted a delegation sends the callback to its holder.
package recall

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

const (
	// returnWait is how long an operation waits for delegations before its client must retry.
	returnWait = 100 * time.Millisecond
	// pollInterval is how often an operation checks whether a remote delegation was returned.
	pollInterval = 2 * time.Millisecond
)

// An Access is what an operation does to a file. It selects the conflicting delegations.
type Access int

const (
	// Modify changes the file or denies reading. It conflicts with all delegations.
	Modify Access = state.All
	// Read reads or locks the file. It conflicts with write delegations.
	Read Access = state.ToWrite
	// ModifyOpen changes the file under a replicated open or delegation, which already
	// excludes other write delegations. It conflicts with read delegations.
	ModifyOpen Access = state.ToRead
)

// These flags extend an Access to the caller's own delegation. They are for requests that
// bypass the cache in which its client keeps the delegated file.
const (
	// OwnTimes conflicts with a delegation that includes the file's times.
	OwnTimes Access = (state.All + 1) << iota
	// OwnData recalls a conflicting delegation, but goes on if it is not returned promptly. The client
	// may have only one cache after all, and be unable to return it until the request has ended.
	OwnData
	// OwnAttrs is OwnData for a change that looks the same from all caches. It spares a new file that
	// no other cache can know, so that tar and rsync keep their delegations. It also spares read
	// delegations, which the change itself recalls.
	OwnAttrs
	// OwnName is OwnAttrs for a file that is replaced, and does not spare a new file. Another cache
	// needs only the name for that, and the holder's cache returns its delegation beforehand.
	OwnName
)

// FS is the part of vfs.FS that a Coordinator uses.
type FS interface {
	vfs.NamespaceFS
	vfs.StateFS
	vfs.DelegationFS
}

// A Coordinator starts the recalls of one identity. It is safe for concurrent use.
type Coordinator struct {
	fs    FS
	state *state.Manager
	now   func() cluster.Time
	log   *slog.Logger

	pending  wait.Signal
	requests throttle

	mu     sync.Mutex
	grants []vfs.File // queued for CheckGrants
}

// New returns a Coordinator for the identity whose delegations m holds.
func New(fs FS, m *state.Manager, now func() cluster.Time, log *slog.Logger) *Coordinator {
	return &Coordinator{fs: fs, state: m, now: now, log: log, pending: wait.NewSignal()}
}

// A Caller is the request on whose behalf delegations are recalled.
type Caller struct {
	Request *vfs.Request
	// Client keeps its own delegations. It is nil in protocols without client state.
	Client *state.Client
}

// id returns the id of the caller's client, or 0.
func (by Caller) id() uint64 {
	if by.Client == nil {
		return 0
	}
	return by.Client.ID
}

// Resolve recalls other clients' delegations of f that conflict with access, and waits
// briefly for their return. It returns cluster.EDELEG if the client must retry. The caller
// must hold no lock that a holder needs to return a delegation.
func (c *Coordinator) Resolve(ctx context.Context, by Caller, f vfs.File, access Access) error {
	err := c.resolveOthers(ctx, by, f, access&state.All)
	if err != nil || access&^state.All == 0 || !c.state.Delegated() {
		return err
	}
	stranger := Caller{Request: by.Request}
	switch d := c.state.Writer(f, nil); {
	case access&OwnTimes != 0 && d != nil && d.Times():
		return c.resolveOthers(ctx, stranger, f, Modify)
	case access&OwnData != 0,
		access&OwnAttrs != 0 && d != nil && !d.SingleCache(),
		access&OwnName != 0 && d != nil:
		_ = c.resolveOthers(ctx, stranger, f, access&state.All)
	}
	return nil
}

// resolveOthers is Resolve for an access without flags.
func (c *Coordinator) resolveOthers(ctx context.Context, by Caller, f vfs.File, access Access) error {
	local := c.state.Delegated()
	if !local && (access == ModifyOpen || !c.fs.Delegating(f)) {
		return nil
	}
	var timeout <-chan time.Time
	var ticker *time.Ticker
	for {
		var returned <-chan struct{}
		var poll <-chan time.Time
		if local {
			returned = c.Start(f, by.Client, access)
		}
		if returned == nil {
			if access == ModifyOpen {
				return nil
			}
			delegated, err := c.fs.Delegated(by.Request, f, by.id())
			switch {
			case errors.Is(err, cluster.ESTALE), err == nil && !delegated:
				return nil // the operation itself reports a missing file
			case err != nil:
				return err
			}
			c.requestRemote(ctx, f)
			if ticker == nil {
				ticker = time.NewTicker(pollInterval)
				defer ticker.Stop()
			}
			poll = ticker.C
		}
		if timeout == nil {
			timeout = time.After(returnWait)
		}
		select {
		case <-returned:
		case <-poll:
		case <-timeout:
			return cluster.EDELEG
		case <-ctx.Done():
			return cluster.EDELEG
		}
	}
}

// ResolveName is Resolve for dir/name, if it exists.
func (c *Coordinator) ResolveName(ctx context.Context, by Caller, dir vfs.File, name string, access Access) error {
	if !c.state.Delegated() && !c.fs.Delegating(dir) {
		return nil
	}
	f, _, err := c.fs.Lookup(by.Request, dir, name)
	if err != nil {
		return nil // the operation itself reports the error
	}
	return c.Resolve(ctx, by, f, access)
}

// Start recalls this identity's delegations of f that conflict with access, other than
// those of except. It does not block. The result is nil if there are none; otherwise it
// is closed when one particular delegation among them ends.
func (c *Coordinator) Start(f vfs.File, except *state.Client, access Access) <-chan struct{} {
	fresh, returned := c.state.Recall(f, except, int(access), c.now())
	if fresh {
		c.Wake()
	}
	return returned
}

// Pending signals the one goroutine that sends callbacks. After each signal it must call
// CheckGrants and process state.Manager.Recalls.
func (c *Coordinator) Pending() <-chan struct{} { return c.pending }

// Wake signals Pending without blocking.
func (c *Coordinator) Wake() {
	c.pending.Notify()
}
