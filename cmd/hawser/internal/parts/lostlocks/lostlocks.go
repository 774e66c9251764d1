// Package lostlocks reports the locks that the server takes from their holders. Each event names the
// client and the file.
package lostlocks

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/clientname"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/pathfind"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
)

const (
	// maxFiles is how many files of one client are named in one volume.
	maxFiles = 10
	// A node's budget of events. Further reports go only to its log.
	eventBurst = 100
	eventEvery = 6 * time.Second
)

// A Reporter is safe for concurrent use.
type Reporter struct {
	log      *slog.Logger
	paths    *pathfind.Finder
	budget   *rate.Limiter
	overflow rate.Sometimes
	names    atomic.Pointer[map[uint64]string] // see RememberClients
}

// NewReporter returns a Reporter with a full budget.
func NewReporter(log *slog.Logger) *Reporter {
	return &Reporter{
		log: log, paths: pathfind.NewFinder(),
		budget: rate.NewLimiter(rate.Every(eventEvery), eventBurst), overflow: rate.Sometimes{Interval: time.Minute},
	}
}

// A Volume is what a Reporter uses of a member.Volume.
type Volume interface {
	Name() string
	View() volume.View
}

// A loss holds the first files in which one client loses locks.
type loss struct {
	client uint64
	wire   []byte // of one of the locks
	files  []cluster.Ino
	more   bool
}

// add takes the client's locks by inode, and returns false once it has enough.
func (x *loss) add(l *volume.LockInfo) bool {
	switch {
	case slices.Contains(x.files, l.Ino):
	case len(x.files) == maxFiles:
		x.more = true
	default:
		x.client, x.wire = l.Client, bytes.Clone(l.Wire)
		x.files = append(x.files, l.Ino)
	}
	return !x.more
}

// RememberClients keeps the names of a pool's clients at the start of a grace period. A client
// that returns gets another id, and no record names the holder of its dropped locks any more.
func (rp *Reporter) RememberClients(r registry.View, pool string) {
	names := map[uint64]string{}
	for _, i := range r.Identities() {
		if r.IdentityPool(i) != pool {
			continue
		}
		for _, record := range r.Clients(i.ID) {
			names[record.ID] = clientname.In(r, record.ID)
		}
	}
	rp.names.Store(&names)
}

func (rp *Reporter) clientName(r registry.View, x *loss) string {
	if o, ok := nlmhost.Decode(x.wire); ok {
		return clientname.OfHost(x.client, o.Host)
	}
	if names := rp.names.Load(); names != nil && (*names)[x.client] != "" {
		return (*names)[x.client]
	}
	return clientname.In(r, x.client)
}

// Releasing reports the locks of a client whose state in a volume is about to be released.
func (rp *Reporter) Releasing(r registry.View, v Volume, client uint64) {
	var x loss
	v.View().LocksOf(client, x.add)
	rp.report("releasing a lock that its client has not unlocked", r, v, &x)
}

// ReclaimLost reports a reclaimed lock that is refused or taken away because of another owner's lock.
func (rp *Reporter) ReclaimLost(r registry.View, v Volume, l *volume.LockInfo) {
	var x loss
	x.add(l)
	rp.report("a client has lost a reclaimed lock to another holder; restart its program", r, v, &x)
}

func inodeName(root string, ino cluster.Ino) string { return fmt.Sprintf("inode %d in %s", ino, root) }

// Unreclaimed reports the locks that a recovery has dropped in a volume, and that no client has reclaimed.
func (rp *Reporter) Unreclaimed(r registry.View, v Volume) {
	view, losses := v.View(), map[uint64]*loss{}
	for l := range view.DroppedLocks {
		if isHeld(view, l) {
			continue
		}
		if losses[l.Client] == nil {
			losses[l.Client] = &loss{}
		}
		losses[l.Client].add(l)
	}
	for _, client := range slices.Sorted(maps.Keys(losses)) {
		rp.report("a client has not reclaimed a lock from before the recovery", r, v, losses[client])
	}
}

// isHeld reports whether the owner of a dropped lock has a lock in its range again. The note outlasts a reclaim for a moment.
func isHeld(view volume.View, dropped *volume.LockInfo) (held bool) {
	view.Locks(dropped.Ino, func(l *volume.LockInfo) bool {
		overlaps := l.Start <= dropped.End && dropped.Start <= l.End
		held = overlaps && bytes.Equal(ownerIn(l.Wire), ownerIn(dropped.Wire))
		return !held
	})
	return held
}

// ownerIn returns a lock's Wire without the client id at its start.
func ownerIn(wire []byte) []byte { return wire[min(len(wire), 8):] }

func (rp *Reporter) report(message string, r registry.View, v Volume, x *loss) {
	if len(x.files) == 0 {
		return
	}
	client := rp.clientName(r, x)
	hints := map[cluster.Ino]cluster.Ino{}
	for _, ino := range x.files {
		hints[ino] = 0
	}
	root := "/" + v.Name()
	paths := rp.paths.Paths(v.View(), root, hints)
	for _, ino := range x.files {
		file := paths[ino]
		if file == "" {
			file = inodeName(root, ino)
		}
		rp.emit(message, client, file)
	}
	if x.more {
		rp.emit(message, client, "further files in "+root)
	}
}

func (rp *Reporter) emit(message, client, file string) {
	if rp.budget.Allow() {
		rp.log.Warn(message, event.Client.Attr(), "holder", client, "file", file)
		return
	}
	rp.overflow.Do(func() {
		rp.log.Warn("more locks are lost than the events can list; this node's log names the others", event.Client.Attr())
	})
	rp.log.Warn(message, "holder", client, "file", file)
}
