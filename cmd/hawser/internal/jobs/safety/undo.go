package safety

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// An Undo moves the entries of a bin back into the namespace, in bounded steps. It replaces
// nothing, and can be repeated after an interruption.
//
// An entry may rely on the permissions of the directories above it. An undo therefore enters an
// existing directory only if that is the one from which the entry was deleted, or admits the same users.
type Undo struct {
	Volume Volume
	Bin    cluster.Ino
	// Protect marks the entries as restored, so that no lifecycle rule deletes them again.
	Protect    bool
	MovesLinks bool // as in volume.RestoreEntries

	Restored uint64 // entries that are back
	Blocked  uint64 // entries and directories that stay in the bin, because their names are taken or the volume refuses them
	// First is the path of the first of those, below the directory that the undo was given. Refusal is the volume's error for it, if any.
	First   string
	Refusal error

	names []string // lead to the stand-in that is being restored
}

// refusals are the errors of volume.RestoreEntries that concern one directory, so that an undo continues with the others.
var refusals = []cluster.Errno{cluster.EINVAL, cluster.ESTALE, cluster.EROFS, cluster.EMLINK, cluster.EDQUOT, cluster.EXDEV}

// block counts entries of the current stand-in that stay in the bin. It returns cause if that must end the undo.
func (u *Undo) block(cause error, entries ...volume.RestoredEntry) error {
	errno, _ := errors.AsType[cluster.Errno](cause)
	if cause != nil && !slices.Contains(refusals, errno) {
		return cause
	}
	if u.Blocked == 0 {
		u.First, u.Refusal = path.Join(path.Join(u.names...), entries[0].As), cause
	}
	u.Blocked += uint64(len(entries))
	return nil
}

// Holds reports whether a bin has something to restore at a path below its root. The parts of a
// lifecycle rule's entry do not count, because that is restored whole.
func Holds(v volume.View, bin cluster.Ino, below string) bool {
	from, name := locate(v, bin, below)
	parent, _ := v.Inode(from)
	_, ok := v.Lookup(from, name)
	return below == "" || ok && volume.IsStandIn(&parent)
}

// locate returns the directory and the name of a path in a bin. For the root, they are zero.
func locate(v volume.View, bin cluster.Ino, below string) (dir cluster.Ino, name string) {
	if below == "" {
		return 0, ""
	}
	i := strings.LastIndex(below, "/") + 1
	return v.InodeBelow(bin, below[:i]), below[i:]
}

// InPlace restores what is at a path below the bin's root, or everything, to the same path below dir.
func (u *Undo) InPlace(ctx context.Context, below string, dir cluster.Ino) error {
	if below == "" {
		return u.restoreAll(ctx, u.Bin, dir)
	}
	return u.restorePath(ctx, u.Bin, dir, below)
}

// As restores what is at a path below the bin's root, or everything, as the entry name of dir.
func (u *Undo) As(ctx context.Context, below string, dir cluster.Ino, name string) error {
	from, old := locate(u.Volume.View(), u.Bin, below)
	return u.restore(ctx, from, dir, volume.RestoredEntry{Name: old, As: name}, "")
}

// restorePath restores only what is at a path below the stand-in from.
func (u *Undo) restorePath(ctx context.Context, from, to cluster.Ino, below string) error {
	name, rest, _ := strings.Cut(below, "/")
	return u.restore(ctx, from, to, volume.RestoredEntry{Name: name, As: name}, rest)
}

// restore restores one entry of from. Of a stand-in, it restores what is at the path below, or everything.
func (u *Undo) restore(ctx context.Context, from, to cluster.Ino, e volume.RestoredEntry, below string) error {
	v := u.Volume.View()
	ino := u.Bin
	if from != 0 {
		ino = v.InodeBelow(from, e.Name)
	}
	standIn, _ := v.Inode(ino)
	if !volume.IsStandIn(&standIn) {
		return u.move(ctx, from, to, e)
	}
	if v.InodeBelow(to, e.As) == 0 {
		if err := u.commit(ctx, from, to, e); err != nil { // creates the directory
			return u.block(err, e)
		}
	}
	dir, _ := v.Inode(v.InodeBelow(to, e.As))
	if !mayEnter(&standIn, &dir) {
		return u.block(nil, e)
	}
	var err error
	u.names = append(u.names, e.As)
	if below == "" {
		err = u.restoreAll(ctx, ino, dir.Ino)
	} else {
		err = u.restorePath(ctx, ino, dir.Ino, below)
	}
	u.names = u.names[:len(u.names)-1]
	if _, exists := v.Inode(ino); err != nil || !exists || v.EntryCount(ino) > 0 {
		return err
	}
	if err := u.commit(ctx, from, to, e); err != nil { // removes the stand-in
		return u.block(err, e)
	}
	return nil
}

// mayEnter reports whether the entries of a stand-in can be moved to dir without reaching other users.
func mayEnter(standIn, dir *cluster.Attr) bool {
	same := dir.UID == standIn.UID && dir.GID == standIn.GID && dir.Mode == standIn.Mode && dir.ACL == standIn.ACL
	return dir.Type == cluster.TypeDirectory && (same || dir.Ino == volume.Origin(standIn))
}

// restoreAll restores the entries of the stand-in from.
func (u *Undo) restoreAll(ctx context.Context, from, to cluster.Ino) (err error) {
	var files []volume.RestoredEntry
	for d := range treewalk.Entries(u.Volume.View().ReadDir, from) {
		e := volume.RestoredEntry{Name: d.Name, As: d.Name}
		if d.Type == cluster.TypeDirectory {
			err = u.restore(ctx, from, to, e, "")
		} else {
			files = append(files, e)
		}
		if len(files) == volume.MaxRestoredEntries {
			err = u.move(ctx, from, to, files...)
			files = nil
		}
		if err != nil {
			return err
		}
	}
	if len(files) == 0 {
		return nil
	}
	return u.move(ctx, from, to, files...)
}

// move restores entries that are not stand-ins, and counts the outcomes.
func (u *Undo) move(ctx context.Context, from, to cluster.Ino, entries ...volume.RestoredEntry) error {
	if err := u.protect(ctx, from, entries); err != nil {
		return err
	}
	if err := u.commit(ctx, from, to, entries...); err != nil {
		return u.block(err, entries...)
	}
	staying := slices.DeleteFunc(slices.Clone(entries), func(e volume.RestoredEntry) bool {
		return u.Volume.View().InodeBelow(from, e.Name) == 0
	})
	u.Restored += uint64(len(entries) - len(staying))
	if len(staying) == 0 {
		return nil
	}
	return u.block(nil, staying...)
}

// protect stores the creation times by which rules recognize restored entries. It precedes their
// move, so that no pass can see them without that.
func (u *Undo) protect(ctx context.Context, from cluster.Ino, entries []volume.RestoredEntry) error {
	if !u.Protect {
		return nil
	}
	v := u.Volume.View()
	var c volume.KeepRestoreTimes
	for _, e := range entries {
		if a, ok := v.Inode(v.InodeBelow(from, e.Name)); ok {
			c.Times = append(c.Times, a.Btime)
		}
	}
	return u.Volume.Commit(ctx, c)
}

func (u *Undo) commit(ctx context.Context, from, to cluster.Ino, entries ...volume.RestoredEntry) error {
	return u.Volume.Commit(ctx, volume.RestoreEntries{Bin: u.Bin, From: from, To: to, Entries: entries, MovesLinks: u.MovesLinks})
}
