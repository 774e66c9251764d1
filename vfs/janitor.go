package vfs

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A reaper decides when to scan for unlinked files that can be freed. A scan must skip every
// file freed since the state machine last flushed its memtable, so it is too costly to repeat
// each second without cause.
type reaper struct {
	looked cluster.Time // when reap last scanned; only reap uses it
	clean  cluster.Time // when a scan last found nothing under this leadership, or 0
	all    cluster.Time // when reap last examined all unlinked files
	// rescan requests a full scan, regardless of earlier results.
	rescan atomic.Bool
	// idle means that nothing has become reapable since a scan found nothing. Events clear it on
	// followers too, so that a new leader can rely on it.
	idle atomic.Bool
}

// idleScanInterval is the interval between scans while there are no events. Time alone can make a file
// reapable, if a fenced writer had it open.
const idleScanInterval = cluster.Time(30 * time.Second)

// wake records that a file may have become reapable.
func (r *reaper) wake() { r.idle.Store(false) }

// reap frees unused unlinked files in bounded steps, while this node leads the group.
func (m *mount) reap() {
	const step = 4096
	now := m.sys.cfg.Now()
	if !m.Group.IsLeader() {
		m.reaper.clean = 0 // a follower's state may be stale
		return
	}
	if m.reaper.rescan.Swap(false) || now > m.reaper.all+volume.HoldTime {
		m.reaper.clean, m.reaper.all = 0, now
	}
	if m.reaper.idle.Load() && now < m.reaper.looked+idleScanInterval {
		return
	}
	m.reaper.looked = now
	// Set idle before the scan, so that an event during the scan causes another.
	m.reaper.idle.Store(true)
	for more := true; more; {
		now := m.sys.cfg.Now()
		if !m.View.ReapableSince(now, m.reaper.clean) {
			m.reaper.clean = now
			return
		}
		// A step also bounds how many files it examines, so continue until a scan finds nothing.
		m.reaper.wake()
		if m.base.Err() != nil || !m.Group.IsLeader() {
			return
		}
		body, err := m.propose(NewRequest(m.base, Cred{}), volume.Reap{Max: step})
		if err != nil {
			m.sys.cfg.Logger.Warn("failed to free unlinked files", "volume", m.Name, "err", err)
			return
		}
		res, err := volume.DecodeReapResult(body)
		more = err == nil && res.More
	}
}

// A touchSet holds the files whose access times the next round updates.
type touchSet struct {
	mu   sync.Mutex
	inos map[Ino]struct{}
}

const (
	maxTouch   = 8192 // files per round and command; further ones are skipped
	atimeOlder = cluster.Time(24 * time.Hour)
)

// touch schedules an access time update for a file that was read. As with relatime, it does so
// only if the access time is not after the last change, or is a day old.
func (m *mount) touch(a *Attr) {
	if m.sealed.covers(a) {
		return
	}
	now := m.sys.cfg.Now()
	if a.Atime > a.Mtime && a.Atime > a.Ctime && now-a.Atime < atimeOlder {
		return
	}
	t := &m.touches
	t.mu.Lock()
	if len(t.inos) < maxTouch {
		t.inos[a.Ino] = struct{}{}
	}
	t.mu.Unlock()
}

// touchAll commits the access times.
func (m *mount) touchAll() {
	t := &m.touches
	t.mu.Lock()
	inos := make([]Ino, 0, len(t.inos))
	for ino := range t.inos {
		inos = append(inos, ino)
	}
	clear(t.inos)
	t.mu.Unlock()
	if len(inos) == 0 {
		return
	}
	_, err := m.propose(NewRequest(m.base, Cred{}), volume.Touch{Inos: inos, Atime: m.sys.cfg.Now()})
	if err != nil {
		m.sys.cfg.Logger.Debug("failed to update access times", "volume", m.Name, "err", err)
	}
}
