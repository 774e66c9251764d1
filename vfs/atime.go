package vfs

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A touchSet holds the files whose access times the next round updates. Purge rules rely on
// those times, so a file stays in the set until its update is committed.
type touchSet struct {
	*env
	proposer *proposer
	sealed   *sealLease

	purges        atomic.Bool // see purged
	purgesChecked atomic.Int64

	mu   sync.Mutex
	inos map[Ino]uint64 // wasRead, or the change attribute at an open
	// spilled has a bit for each file that inos had no room for, in words of 64 inode numbers.
	// They count as read, and wait for later rounds.
	spilled map[Ino]uint64
}

const (
	touchStep = 512 // files per command
	wasRead   = 0
	// openSettle is how long after a change any open or close counts as a read. Earlier ones are usually the writer's.
	openSettle = cluster.Time(2 * time.Second)
)

// add schedules an access time update for a file that was read.
func (t *touchSet) add(a *Attr) { t.schedule(a, wasRead) }

// opened schedules an update for a file that a client may read from its cache, which the server
// never sees. The update is dropped if the file is changed instead.
func (t *touchSet) opened(a *Attr) {
	if t.settled(a) {
		t.schedule(a, a.Change)
	}
}

func (t *touchSet) settled(a *Attr) bool { return t.cfg.Now()-a.Ctime >= openSettle }

// opening is opened for a reader, which counts however recent the last change is. It takes the
// attributes as a client sees them, whose change attribute is not the stored one.
func (t *touchSet) opening(shown *Attr) {
	if t.upToDate(shown) {
		return
	}
	if a, ok := t.View.Inode(shown.Ino); ok {
		t.schedule(&a, a.Change)
	}
}

// closing is opened for the end of an open or a delegation, up to which the client may have read
// from its cache. Its beginning may not have counted, because it was close to a change. Without a
// purge rule only a long open counts, so that a writer's late close keeps the times that it has set.
func (t *touchSet) closing(ino Ino) {
	a, ok := t.View.Inode(ino)
	if !ok || a.Nlink == 0 {
		return
	}
	if t.cfg.Now()-max(a.Atime, a.Ctime) >= volume.AtimeResolution {
		t.schedule(&a, a.Change)
	} else if t.purged() {
		t.opened(&a)
	}
}

// upToDate follows relatime: an access time needs no update if it is recent and after the last change.
func (t *touchSet) upToDate(a *Attr) bool {
	return t.sealed.covers(a) || a.Atime > a.Mtime && a.Atime > a.Ctime && t.cfg.Now()-a.Atime < volume.AtimeResolution
}

func (t *touchSet) schedule(a *Attr, change uint64) {
	if t.upToDate(a) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch old, ok := t.inos[a.Ino]; {
	case !ok && len(t.inos) >= t.cfg.MaxTouched:
		t.spilled[a.Ino/64] |= 1 << (a.Ino % 64)
	case !ok || old != wasRead:
		t.inos[a.Ino] = change
	}
}

// unspill moves spilled files into the next round. The caller holds mu.
func (t *touchSet) unspill() {
	for word, bits := range t.spilled {
		if len(t.inos) >= t.cfg.MaxTouched {
			return
		}
		for bit := range Ino(64) {
			if bits&(1<<bit) != 0 {
				t.inos[word*64+bit] = wasRead
			}
		}
		delete(t.spilled, word)
	}
}

// has reports whether the file's update is not committed yet.
func (t *touchSet) has(ino Ino) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.inos[ino]
	return ok || t.spilled[ino/64]&(1<<(ino%64)) != 0
}

// commit commits the access times. After a failure, the next round repeats the rest.
func (t *touchSet) commit() {
	t.mu.Lock()
	inos := slices.Collect(maps.Keys(t.inos))
	t.mu.Unlock()
	slices.Sort(inos)
	for part := range slices.Chunk(inos, touchStep) {
		if read := slices.DeleteFunc(slices.Clone(part), t.changedInstead); len(read) > 0 {
			if _, err := t.proposer.propose(NewRequest(t.base, Cred{}), volume.Touch{Inos: read, Atime: t.cfg.Now()}); err != nil {
				t.cfg.Logger.Debug("failed to update access times", "volume", t.Name, "err", err)
				return
			}
		}
		t.mu.Lock()
		for _, ino := range part {
			delete(t.inos, ino)
		}
		t.unspill()
		t.mu.Unlock()
	}
}

// changedInstead reports whether a file was only opened, and has been changed since.
func (t *touchSet) changedInstead(ino Ino) bool {
	t.mu.Lock()
	change := t.inos[ino]
	t.mu.Unlock()
	if change == wasRead {
		return false
	}
	a, _ := t.View.Inode(ino)
	return a.Change != change
}
