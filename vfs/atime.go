package vfs

import (
	"maps"
	"slices"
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

	files  sharded[touchShard]
	listed atomic.Int64 // entries in the inos of all shards
}

// A touchShard holds the files of one shard of a touchSet.
type touchShard struct {
	inos map[Ino]uint64 // wasRead, or the change attribute at an open
	// spilled has a bit for each file that inos had no room for; see spillBit. They count as read,
	// and wait for later rounds.
	spilled map[Ino]uint64
}

// spillBit locates a file in touchShard.spilled. A word covers 64 successive inode numbers of one
// shard, and its key is the first of them.
func spillBit(ino Ino) (first Ino, mask uint64) {
	bit := ino / fileShards % 64
	return ino - bit*fileShards, 1 << bit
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
	s := t.files.lock(a.Ino)
	defer s.Unlock()
	if s.part.inos == nil {
		s.part = touchShard{inos: map[Ino]uint64{}, spilled: map[Ino]uint64{}}
	}
	switch old, ok := s.part.inos[a.Ino]; {
	case !ok && t.full():
		first, mask := spillBit(a.Ino)
		s.part.spilled[first] |= mask
	case !ok || old != wasRead:
		t.list(&s.part, a.Ino, change)
	}
}

// full reports whether the next round has all the files that it may have.
func (t *touchSet) full() bool { return t.listed.Load() >= int64(t.cfg.MaxTouched) }

// list puts a file into the next round. The caller holds the lock of s.
func (t *touchSet) list(s *touchShard, ino Ino, change uint64) {
	if _, ok := s.inos[ino]; !ok {
		t.listed.Add(1)
	}
	s.inos[ino] = change
}

// unspill moves spilled files into the next round.
func (t *touchSet) unspill() {
	for s := range t.files.each() {
		for first, bits := range s.spilled {
			if t.full() {
				return
			}
			for bit := range Ino(64) {
				if bits&(1<<bit) != 0 {
					t.list(s, first+bit*fileShards, wasRead)
				}
			}
			delete(s.spilled, first)
		}
	}
}

// has reports whether the file's update is not committed yet.
func (t *touchSet) has(ino Ino) bool {
	s := t.files.lock(ino)
	defer s.Unlock()
	_, ok := s.part.inos[ino]
	first, mask := spillBit(ino)
	return ok || s.part.spilled[first]&mask != 0
}

// remove takes a file out of the round.
func (t *touchSet) remove(ino Ino) {
	s := t.files.lock(ino)
	defer s.Unlock()
	if _, ok := s.part.inos[ino]; ok {
		delete(s.part.inos, ino)
		t.listed.Add(-1)
	}
}

// commit commits the access times. After a failure, the next round repeats the rest.
func (t *touchSet) commit() {
	var inos []Ino
	for s := range t.files.each() {
		inos = slices.AppendSeq(inos, maps.Keys(s.inos))
	}
	slices.Sort(inos)
	for part := range slices.Chunk(inos, touchStep) {
		if read := slices.DeleteFunc(slices.Clone(part), t.changedInstead); len(read) > 0 {
			if _, err := t.proposer.propose(NewRequest(t.base, Cred{}), volume.Touch{Inos: read, Atime: t.cfg.Now()}); err != nil {
				t.cfg.Logger.Debug("failed to update access times", "volume", t.Name, "err", err)
				return
			}
		}
		for _, ino := range part {
			t.remove(ino)
		}
		t.unspill()
	}
}

// changedInstead reports whether a file was only opened, and has been changed since.
func (t *touchSet) changedInstead(ino Ino) bool {
	s := t.files.lock(ino)
	change := s.part.inos[ino]
	s.Unlock()
	if change == wasRead {
		return false
	}
	a, _ := t.View.Inode(ino)
	return a.Change != change
}
