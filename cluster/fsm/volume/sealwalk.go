package volume

import (
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// sealStep is how many entries one AdvanceSeal visits. It must not change: logs replay
// with it.
const sealStep = 256

// A walkLevel is a directory on the stack of a seal's depth-first walk. It is marked, so
// its entries cannot change and none can escape the walk.
type walkLevel struct {
	dir    cluster.Ino
	name   string
	cookie uint64 // of the last entry that was marked
}

// next returns the entry after the level's cookie, if there is one.
func (l *walkLevel) next(r fsm.Reader) (next Dirent, ok bool) {
	eof := ascendDirents(r, l.dir, l.cookie, func(e *Dirent) bool {
		next = *e
		return false
	})
	return next, !eof
}

// step continues the walk and reports whether it changed s.
func (s *Seal) step(tx *fsm.Tx) (changed bool) {
	previous := s.Obstacle
	s.Obstacle = ""
	for i := range sealStep {
		top := len(s.walk) - 1
		if top < 0 && s.unseenLinks > 0 {
			s.enter(tx, SealLinked)
			break
		}
		if top < 0 {
			s.enter(tx, SealFlushing)
			break
		}
		next, ok := s.walk[top].next(tx)
		if !ok {
			s.walk = s.walk[:top]
			continue
		}
		if !s.visit(tx, &next) {
			return i > 0 || s.Obstacle != previous || s.State != SealMarking
		}
		s.walk[top].cookie = next.Cookie
	}
	return true
}

// visit marks the inode of e, or sets Obstacle and returns false.
func (s *Seal) visit(tx *fsm.Tx, e *Dirent) bool {
	switch n := mustInode(tx, e); {
	case n.Seal == s.ID: // another hard link
		s.unseenLinks -= min(s.unseenLinks, 1)
		return true
	case !s.User.maySeal(&n.Attr):
		s.Obstacle = s.pathTo(e.Name)
		s.enter(tx, SealForeign)
	case n.Seal != s.Replaces && sealState(tx, n.Seal).Active():
		s.Obstacle = s.pathTo(e.Name)
		s.enter(tx, SealOverlaps)
	case n.Type == cluster.TypeDirectory && len(s.walk) == MaxSealDepth:
		s.enter(tx, SealTooDeep)
	case n.Type == cluster.TypeRegular && awaitWriters(tx, n.Ino):
		s.Obstacle = s.pathTo(e.Name)
		if s.waitsTooLong(tx, n.Ino) {
			s.enter(tx, SealBusy)
		}
	default:
		s.mark(tx, &n, e.Name)
		return true
	}
	return false
}

// awaitWriters reports whether a client may still have writes to a file in its cache. It
// recalls a write delegation.
func awaitWriters(tx *fsm.Tx, ino cluster.Ino) (busy bool) {
	ascendStates(tx, ino, func(s *State) bool {
		if s.Kind == StateDelegation {
			tx.Publish(EventRecall{Ino: ino})
		}
		busy = s.excludesSeal()
		return !busy
	})
	return busy
}

// SealWaits reports whether an AdvanceSeal at a time would do nothing, because the walk has stopped at a
// file that is still open. A delegation does not count, because that command recalls it.
func (v View) SealWaits(s *Seal, now cluster.Time) (waits bool) {
	ino, ok := v.AwaitedFile(s)
	if !ok || s.outOfPatience(now) || v.WriteDelegated(ino) {
		return false
	}
	v.States(ino, func(st *State) bool {
		waits = st.excludesSeal()
		return !waits
	})
	return waits
}

// AwaitedClient returns a client that has a seal's Obstacle open for writing, if there is one.
func (v View) AwaitedClient(s *Seal) (client uint64, ok bool) {
	ino, ok := v.AwaitedFile(s)
	if !ok {
		return 0, false
	}
	return v.writerOf(ino)
}

// AwaitedFile returns a seal's Obstacle, if it has one.
func (v View) AwaitedFile(s *Seal) (cluster.Ino, bool) {
	if s.Obstacle == "" || len(s.walk) == 0 {
		return 0, false
	}
	e, ok := v.Lookup(s.walk[len(s.walk)-1].dir, path.Base(s.Obstacle))
	return e.Ino, ok
}

// AwaitedDelegations returns the files with a write delegation among the next entries of a seal's
// walk, which it follows for at most limit steps. The result is empty unless the walk has stopped at
// such a file.
func (v View) AwaitedDelegations(s *Seal, limit int) (files []cluster.Ino) {
	for walk := slices.Clone(s.walk); len(walk) > 0 && limit > 0; limit-- {
		top := &walk[len(walk)-1]
		e, ok := top.next(v.Reader)
		top.cookie = e.Cookie
		switch {
		case ok && v.WriteDelegated(e.Ino):
			files = append(files, e.Ino)
		case len(files) == 0:
			return nil
		case !ok:
			walk = walk[:len(walk)-1]
		case e.Type == cluster.TypeDirectory:
			walk = append(walk, walkLevel{dir: e.Ino})
		}
	}
	return files
}

// mark adds n to the seal. Attr.Change stays, and UnsealedChange needs nothing but that and the seal.
func (s *Seal) mark(tx *fsm.Tx, n *inode, name string) {
	n.Seal, n.Kept = s.ID, cluster.Kept{}
	storeInode(tx, n)
	if n.Type == cluster.TypeDirectory {
		s.Dirs++
		s.walk = append(s.walk, walkLevel{dir: n.Ino, name: name})
		return
	}
	s.Files++
	s.Bytes += n.Size
	if s.User.Set { // clients cannot change the names of a marked file
		s.unseenLinks += uint64(n.Nlink - 1)
	}
}

// pathTo returns the path of an entry of the current directory, or its end if it is too long.
func (s *Seal) pathTo(name string) string {
	var names []string
	for _, l := range s.walk {
		names = append(names, l.name)
	}
	p := path.Join(append(names, name)...)
	return p[max(0, len(p)-MaxSealPath):]
}
