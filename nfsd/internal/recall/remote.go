package recall

import (
	"context"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/lanes"
	"github.com/hawserfs/hawser/vfs"
)

const (
	requestInterval = cluster.Time(200e6) // minimum time between recall requests for a file
	maxThrottled    = 1024                // files in a throttle
	maxGrants       = 4096                // files queued for CheckGrants
)

// requestRemote asks all front-ends to recall their write delegations of f.
func (c *Coordinator) requestRemote(ctx context.Context, f vfs.File) {
	if !c.requests.allow(f, c.now()) {
		return
	}
	if err := c.fs.RecallDelegations(vfs.NewRequest(ctx, vfs.Cred{}), f); err != nil {
		c.log.Debug("failed to request delegation recall; will retry", "inode", f.Ino, "err", err)
	}
}

// Granted handles a new write delegation of f from any front-end. That front-end cannot
// see the read-only opens of this one, so f is queued for CheckGrants if it is open here.
func (c *Coordinator) Granted(f vfs.File) {
	var holder uint64
	if d := c.state.Writer(f, nil); d != nil {
		holder = d.Client().ID
	}
	if !c.state.OpenBesides(f, holder) {
		return
	}
	c.mu.Lock()
	if len(c.grants) < maxGrants {
		c.grants = append(c.grants, f)
	}
	c.mu.Unlock()
	c.Wake()
}

// CheckGrants requests a recall for each queued file that a client other than the
// delegation's holder has open here. The work runs in checks.
func (c *Coordinator) CheckGrants(ctx context.Context, checks *lanes.Set[vfs.File]) {
	c.mu.Lock()
	files := c.grants
	c.grants = nil
	c.mu.Unlock()
	for _, f := range files {
		checks.Add(f.Volume, f, func() { c.checkGrant(ctx, f) })
	}
}

func (c *Coordinator) checkGrant(ctx context.Context, f vfs.File) {
	states, err := c.fs.States(vfs.NewRequest(ctx, vfs.Cred{}), f)
	if err != nil {
		return
	}
	for i := range states {
		if s := &states[i]; s.Kind == vfs.StateDelegation && c.state.OpenBesides(f, s.Client) {
			c.requestRemote(ctx, f)
		}
	}
}

// A throttle limits the rate of recall requests per file.
type throttle struct {
	mu sync.Mutex
	at map[vfs.File]cluster.Time // of the last request
}

// allow reports whether a request for f may be sent now, and records it if so.
func (t *throttle) allow(f vfs.File, now cluster.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at, ok := t.at[f]; ok && now-at < requestInterval {
		return false
	}
	if t.at == nil || len(t.at) >= maxThrottled {
		t.at = make(map[vfs.File]cluster.Time)
	}
	t.at[f] = now
	return true
}
