package volume

import (
	"context"
	"strings"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
)

// The limits of a unit, which one command must be able to verify. They must not change:
// logs replay with them.
const (
	MaxUnitInodes = 32768
	MaxUnitDepth  = 64
)

// unitPage is how many entries WholeUnit reads at a time.
const unitPage = 1024

// A Unit summarizes a file or a directory tree that a lifecycle rule treats as a whole.
type Unit struct {
	// Digest covers the names inside it and the versions of its files. Reads and class
	// conversions do not change it.
	Digest  uint64
	Inodes  int
	Written cluster.Time // when anything in it was last created or modified

	Open     bool // a file is open for writing, delegated or locked exclusively
	Sealed   bool // wholly or in part
	Junction bool // it is or contains a junction
	TooLarge bool // the other fields cover only a part

	OpenBy uint64 // if Open, the client that has the first such file
}

func (u *Unit) idle() bool { return !u.Open && !u.Sealed && !u.Junction && !u.TooLarge }

// Unit walks the tree at root without following symbolic links. It calls visit, if not nil,
// for each inode with its path: "" for the root, "/a/b" below it.
func (v View) Unit(root cluster.Ino, visit func(path string, a *cluster.Attr)) Unit {
	w := unitWalk{view: v, visit: visit, unit: Unit{Inodes: 1, Junction: v.ContainsJunction(root)}}
	w.add(root, "", 0)
	return w.unit
}

// WholeUnit is like Unit, but has no limit on the number of inodes. The result is TooLarge if ctx ends first.
func (v View) WholeUnit(ctx context.Context, root cluster.Ino, visit func(path string, a *cluster.Attr)) Unit {
	w := unitWalk{view: v, visit: visit, interrupted: ctx.Err, unit: Unit{Inodes: 1, Junction: v.ContainsJunction(root)}}
	w.add(root, "", 0)
	return w.unit
}

type unitWalk struct {
	view  View
	visit func(string, *cluster.Attr)
	unit  Unit

	interrupted func() error // set only by WholeUnit
}

func (w *unitWalk) add(ino cluster.Ino, path string, depth int) {
	u := &w.unit
	a, ok := w.view.Inode(ino)
	version := a.Change
	if a.Type == cluster.TypeDirectory {
		version = uint64(a.Mtime)
	}
	u.Digest = siphash.Hash(u.Digest, version, append(appendUvarints(nil, uint64(a.Ino), uint64(a.Gen)), path...))
	if !ok {
		return
	}
	u.Written = max(u.Written, lastWritten(&a))
	u.Sealed = u.Sealed || sealState(w.view.Reader, a.Seal).Active()
	if w.visit != nil {
		w.visit(path, &a)
	}
	if a.Type != cluster.TypeDirectory {
		if u.Open {
			return
		}
		if client, open := w.view.writerOf(ino); open {
			u.Open, u.OpenBy = true, client
		}
		return
	}
	if w.interrupted != nil {
		w.addAllEntries(ino, path, depth)
		return
	}
	entries := w.view.firstEntries(ino, MaxUnitInodes-u.Inodes+1)
	u.Inodes += len(entries)
	u.TooLarge = u.Inodes > MaxUnitInodes || depth == MaxUnitDepth
	for i := 0; i < len(entries) && !u.TooLarge; i++ {
		w.add(entries[i].Ino, path+"/"+entries[i].Name, depth+1)
	}
}

func (w *unitWalk) addAllEntries(dir cluster.Ino, path string, depth int) {
	u := &w.unit
	for after := uint64(0); !u.TooLarge; {
		entries := w.view.entriesAfter(dir, after, unitPage)
		u.Inodes += len(entries)
		u.TooLarge = depth == MaxUnitDepth || w.interrupted() != nil
		for i := 0; i < len(entries) && !u.TooLarge; i++ {
			w.add(entries[i].Ino, path+"/"+entries[i].Name, depth+1)
		}
		if len(entries) < unitPage {
			return
		}
		after = entries[unitPage-1].Cookie
	}
}

// holdsSealOrJunction reports, without a walk, whether the tree at dir overlaps a seal or has a junction.
func (v View) holdsSealOrJunction(dir cluster.Ino) bool {
	_, sealed := v.OverlappingSeal(dir)
	return sealed || v.ContainsJunction(dir)
}

// lastWritten confines the modification time, which clients can set, to the inode's life.
func lastWritten(a *cluster.Attr) cluster.Time { return max(a.Btime, min(a.Mtime, a.Ctime)) }

// OpenForWriting reports whether a file has a recorded open for writing, or a write delegation.
func (v View) OpenForWriting(ino cluster.Ino) (is bool) {
	v.States(ino, func(s *State) bool {
		is = s.Kind == StateDelegation || s.Kind == StateOpen && s.Access&ShareWrite != 0
		return !is
	})
	return is
}

// writerOf returns a client that has a file open for writing, delegated or locked exclusively.
func (v View) writerOf(ino cluster.Ino) (client uint64, found bool) {
	v.States(ino, func(s *State) bool {
		client, found = s.Client, s.excludesSeal()
		return !found
	})
	if !found {
		v.Locks(ino, func(l *LockInfo) bool {
			client, found = l.Client, l.Exclusive
			return !found
		})
	}
	return client, found
}

func (v View) firstEntries(dir cluster.Ino, n int) []Dirent { return v.entriesAfter(dir, 0, n) }

func (v View) entriesAfter(dir cluster.Ino, cookie uint64, n int) (entries []Dirent) {
	v.ReadDir(dir, cookie, func(e *Dirent) bool {
		entries = append(entries, *e)
		return len(entries) < n
	})
	return entries
}

// DirAt returns the directory at a path within the volume, or 0. It follows no symbolic links.
func (v View) DirAt(path string) cluster.Ino {
	dir := cluster.RootIno
	for name := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' }) {
		e, ok := v.Lookup(dir, name)
		if !ok || e.Type != cluster.TypeDirectory {
			return 0
		}
		dir = e.Ino
	}
	return dir
}

// EntryCount returns the number of names in a directory, or 0 if it does not exist.
func (v View) EntryCount(dir cluster.Ino) uint64 {
	n, _ := loadInode(v.Reader, dir)
	return n.Entries
}
