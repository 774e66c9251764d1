package member

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/fsync"
	"github.com/hawserfs/hawser/internal/problem"
)

// A clone is a copy of a member's data directory that runs beside the original. It must never
// take the original's place, because it lacks log entries that the original has acknowledged.
// A copy that runs only while the original is stopped cannot be told from a node that has moved.
//
// Both sides remember that they were seen together. The clone records it in cloneFile, opens no
// group from then on, and only tells the members that it runs. The members refuse the address of
// its process.

// cloneFile marks a data directory as a clone. Its content is for the administrator.
const (
	cloneFile = "clone"
	cloneText = "This is a copy of the data directory of a node that kept running. The server does not use it.\n"
)

// A sighting is the latest sign of a clone.
type sighting struct {
	location
	at time.Time
}

// detectClone finds out whether this data directory is a clone, before any group opens. A sole
// voter would otherwise elect itself before a member could refuse it.
func (l *locator) detectClone() error {
	_, err := os.Stat(filepath.Join(l.cfg.Dir, cloneFile))
	if !errors.Is(err, fs.ErrNotExist) {
		l.isClone.Store(true)
		return err
	}
	peers := l.saved()
	previous := peers[l.cfg.Self]
	// The copy of a cluster of one node is a cluster of its own. A clone may give the previous address
	// as its own, if it listens on all of its machine's.
	if len(peers) > 1 && previous != "" && l.runsAt(l.ctx, previous, l.self()) {
		return l.markClone()
	}
	return nil
}

// runsAt reports whether another process with the data directory of node answers at addr.
func (l *locator) runsAt(ctx context.Context, addr string, node *location) bool {
	ctx, cancel := context.WithTimeout(ctx, oldAddressTimeout)
	defer cancel()
	to := peer.Target{Addr: addr, Service: peer.ServiceMember}
	if addr == l.cfg.PeerAddr { // an ordinary connection to this node itself would stay open, and send pings
		probe, err := l.cfg.Peer.DialProbe(ctx, addr)
		if err != nil {
			return false
		}
		defer probe.Close()
		to.Via = probe
	}
	a, _ := l.cfg.Peer.CallJSON[reply](ctx, to, request{Locate: &locateRequest{}})
	at := a.Location
	return at.Node == node.Node && at.Incarnation == node.Incarnation && at.Process != node.Process
}

// markClone durably records that this node is a clone.
func (l *locator) markClone() error {
	l.isClone.Store(true)
	l.log.Error("this node is a clone of a running member, and takes no part in the cluster", event.Node.Attr())
	return fsync.WriteFile(filepath.Join(l.cfg.Dir, cloneFile), []byte(cloneText))
}

// withdrawClone ends the part of a running node that a member has recognized as a clone. Only
// a restart closes its groups.
func (l *locator) withdrawClone() {
	if l.isClone.Swap(true) {
		return
	}
	if err := l.markClone(); err != nil {
		l.log.Error("failed to mark the data directory as a clone; stop this node", "err", err)
	} else if l.cfg.Restart != nil {
		l.cfg.Restart()
	}
}

// checkNotClone returns an error if this node is a clone.
func (l *locator) checkNotClone() error {
	if !l.isClone.Load() {
		return nil
	}
	return fmt.Errorf("this is a clone of node %s: %s is a copy of the data directory of a node that kept running", l.cfg.Self, l.cfg.Dir)
}

// announceClone tells the members, including the original, that this clone runs.
func (l *locator) announceClone() {
	ctx, cancel := context.WithTimeout(l.ctx, announceTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, addr := range l.saved() {
		wg.Go(func() { _, _ = l.ask(ctx, addr, request{Locate: &locateRequest{Clone: l.self()}}) })
	}
	wg.Wait()
}

// refuseClone returns an error if from, which is not at its known address old, is a clone. That
// is EEXIST if it is certain, and ECONFLICT if the process at old may be the clone instead.
func (l *locator) refuseClone(ctx context.Context, old string, from *location) error {
	if l.runsAt(ctx, old, from) {
		l.noteClone(from)
		errno := cluster.ECONFLICT
		if node, ok := l.currentRecord(ctx, from.Node); ok && node.PeerAddr == old {
			errno = cluster.EEXIST
		}
		return errno.Errorf("node %s is still running at %s; stop the copy at %s", from.Node, old, from.Addr)
	}
	if slices.ContainsFunc(l.runningClones(), func(s sighting) bool { return s.Process == from.Process }) {
		l.noteClone(from)
		return cluster.ECONFLICT.Errorf("node %s was running at %s beside the copy at %s; stop the copy", from.Node, old, from.Addr)
	}
	return nil
}

// refuseBorrowedAddress returns EEXIST if from gives its node's recorded address, and the original
// answers there. It records no sighting, because from may be an earlier process whose announcement
// was delayed. A clone announces itself as one after this refusal.
func (l *locator) refuseBorrowedAddress(ctx context.Context, r registry.View, from *location) error {
	node, _ := r.Node(from.Node)
	if node.PeerAddr != from.Addr || !l.runsAt(ctx, from.Addr, from) {
		return nil
	}
	return cluster.EEXIST.Errorf("node %s is still running at %s; stop the copy that gives the same address", from.Node, from.Addr)
}

// noteClone records that a clone is running.
func (l *locator) noteClone(from *location) {
	l.mu.Lock()
	_, known := l.clones[from.Addr]
	l.clones[from.Addr] = sighting{*from, time.Now()}
	l.mu.Unlock()
	if !known {
		l.log.Warn("a clone of a node is running", event.Node.Attr(), "peer", from.Node, "addr", from.Addr)
	}
}

// runningClones returns the clones that were heard of recently, by address, and forgets the others.
func (l *locator) runningClones() (list []sighting) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.clones, func(_ string, s sighting) bool { return time.Since(s.at) > announcedFor })
	for _, addr := range slices.Sorted(maps.Keys(l.clones)) {
		list = append(list, l.clones[addr])
	}
	return list
}

// clones reports the running clones.
func (d *diagnosis) clones() {
	for _, s := range d.n.locator.runningClones() {
		place := "at " + s.Addr
		if node, _ := d.r.Node(s.Node); node.PeerAddr == s.Addr {
			place = "on another machine than the original at " + s.Addr
		}
		d.Add(problem.NodeCloned, string(s.Node), "a clone of node %s is running %s, with a copy of its data directory", s.Node, place)
	}
}
