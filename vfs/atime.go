package vfs

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A touchSet holds the files whose access times the next round updates.
type touchSet struct {
	*env
	proposer *proposer
	sealed   *sealLease

	mu   sync.Mutex
	inos map[Ino]struct{}
}

const (
	maxTouch   = 8192 // files per round and command; further ones are skipped
	atimeOlder = cluster.Time(24 * time.Hour)
)

// add schedules an access time update for a file that was read. As with relatime, it does so
// only if the access time is not after the last change, or is a day old.
func (t *touchSet) add(a *Attr) {
	if t.sealed.covers(a) {
		return
	}
	now := t.cfg.Now()
	if a.Atime > a.Mtime && a.Atime > a.Ctime && now-a.Atime < atimeOlder {
		return
	}
	t.mu.Lock()
	if len(t.inos) < maxTouch {
		t.inos[a.Ino] = struct{}{}
	}
	t.mu.Unlock()
}

// commit commits the access times.
func (t *touchSet) commit() {
	t.mu.Lock()
	inos := slices.Collect(maps.Keys(t.inos))
	clear(t.inos)
	t.mu.Unlock()
	if len(inos) == 0 {
		return
	}
	_, err := t.proposer.propose(NewRequest(t.base, Cred{}), volume.Touch{Inos: inos, Atime: t.cfg.Now()})
	if err != nil {
		t.cfg.Logger.Debug("failed to update access times", "volume", t.Name, "err", err)
	}
}
