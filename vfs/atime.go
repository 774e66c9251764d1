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
//
// An update is dropped if the file has changed since its use. The change may have restored the access
// time, as tar --atime-preserve does, and a purge rule counts it as a use too.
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
	inos map[Ino]uint64 // the stored change attribute at the latest use, which is a log index
	// spilled has the files that inos had no room for; see spillBit. They wait for later rounds.
	spilled map[Ino]spilledWord
}

// A spilledWord has a bit for each spilled file, and the highest change attribute at their uses.
type spilledWord struct{ bits, change uint64 }

// spillBit locates a file in touchShard.spilled. A word covers 64 successive inode numbers of one
// shard, and its key is the first of them.
func spillBit(ino Ino) (first Ino, mask uint64) {
	bit := ino / fileShards % 64
	return ino - bit*fileShards, 1 << bit
}

const (
	touchStep = 512 // files per command
	// openSettle is how long after a change any open or close counts as a read. Earlier ones are usually the writer's.
	openSettle = cluster.Time(2 * time.Second)
)

// opened schedules an update for a file that a client may read from its cache, which the server
// never sees.
func (t *touchSet) opened(a *Attr) {
	if t.settled(a) {
		t.add(a)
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
		t.add(&a)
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
		t.add(&a)
	} else if t.purged() {
		t.opened(&a)
	}
}

// upToDate follows relatime: an access time needs no update if it is recent and after the last change.
func (t *touchSet) upToDate(a *Attr) bool {
	return t.sealed.covers(a) || a.Atime > a.Mtime && a.Atime > a.Ctime && t.cfg.Now()-a.Atime < volume.AtimeResolution
}

// add schedules an access time update for a file that was used while it had the stored attributes a.
func (t *touchSet) add(a *Attr) {
	if t.upToDate(a) {
		return
	}
	s := t.files.lock(a.Ino)
	defer s.Unlock()
	if s.part.inos == nil {
		s.part = touchShard{inos: map[Ino]uint64{}, spilled: map[Ino]spilledWord{}}
	}
	if _, listed := s.part.inos[a.Ino]; listed || !t.full() {
		t.list(&s.part, a.Ino, a.Change)
		return
	}
	first, mask := spillBit(a.Ino)
	word := s.part.spilled[first]
	s.part.spilled[first] = spilledWord{bits: word.bits | mask, change: max(word.change, a.Change)}
}

// full reports whether the next round has all the files that it may have.
func (t *touchSet) full() bool { return t.listed.Load() >= int64(t.cfg.MaxTouched) }

// list puts a file into the next round. The caller holds the lock of s.
func (t *touchSet) list(s *touchShard, ino Ino, change uint64) {
	if _, ok := s.inos[ino]; !ok {
		t.listed.Add(1)
	}
	s.inos[ino] = max(s.inos[ino], change)
}

// unspill moves spilled files into the next round.
func (t *touchSet) unspill() {
	for s := range t.files.each() {
		for first, word := range s.spilled {
			if t.full() {
				return
			}
			for bit := range Ino(64) {
				if word.bits&(1<<bit) != 0 {
					t.list(s, first+bit*fileShards, word.change)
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
	return ok || s.part.spilled[first].bits&mask != 0
}

// remove takes a file out of the round, unless it has been used again after a later change.
func (t *touchSet) remove(ino Ino, change uint64) {
	s := t.files.lock(ino)
	defer s.Unlock()
	if latest, ok := s.part.inos[ino]; ok && latest == change {
		delete(s.part.inos, ino)
		t.listed.Add(-1)
	}
}

// commit commits the access times. After a failure, the next round repeats the rest.
func (t *touchSet) commit() {
	round := map[Ino]uint64{}
	for s := range t.files.each() {
		maps.Copy(round, s.inos)
	}
	for part := range slices.Chunk(slices.Sorted(maps.Keys(round)), touchStep) {
		if cmd := t.command(part, round); len(cmd.Inos) > 0 {
			if _, err := t.proposer.propose(upkeepRequest(t.base), cmd); err != nil {
				t.cfg.Logger.Debug("failed to update access times", "volume", t.Name, "err", err)
				return
			}
		}
		for _, ino := range part {
			t.remove(ino, round[ino])
		}
		t.unspill()
	}
}

// command returns the update of those files that have not changed since their use. A change that this
// replica still lacks has a higher index than all that it has shown, so Seen lets the state machine find it.
func (t *touchSet) command(inos []Ino, changeAtUse map[Ino]uint64) volume.Touch {
	cmd := volume.Touch{Atime: t.cfg.Now()}
	for _, ino := range inos {
		if a, ok := t.View.Inode(ino); ok && a.Change > changeAtUse[ino] {
			continue
		}
		cmd.Inos = append(cmd.Inos, ino)
		cmd.Seen = max(cmd.Seen, changeAtUse[ino])
	}
	return cmd
}
