package volume

import (
	"slices"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// FeatureCountedAsides is the feature of Rename.Counted.
var FeatureCountedAsides = fsm.Feature{Name: "hidden names that count as links", Level: cluster.Level12}

// maxAsides bounds the Asides of a file. Further names stay visible. It must not change: logs replay with it.
const maxAsides = 256

// An Aside is a hidden name: a client has renamed a file to it that it has removed but still uses. It is a link that
// is in no directory, and that Attr.Hidden counts instead of Attr.Nlink. So clients and quotas count it, but whatever
// reads directories or Nlink takes the file for removed. A Remove of the name ends the Aside, and a Link to the name
// turns it into an ordinary entry.
type Aside struct {
	Dir     cluster.Ino // may be gone
	Name    string
	UID     uint32       // of the user who has removed the file
	Machine string       // names the client in a way that outlasts its state
	Opened  bool         // the file was open, so its recorded states tell whether it is still used
	Since   cluster.Time // 0 without Rename.Counted
	// Shared lets other machines see the link when the file has no other. It is false for a file that had an exclusive
	// lock: the next holder must notice the removal, and Linux looks a cached name up again only if its file has no links.
	Shared    bool
	ancestors string // see appendAncestors
}

// Owner returns the client's own part of Machine. Release 0.8 has left it empty for NFSv3 and NFSv4.0.
func (a *Aside) Owner() string {
	_, owner, _ := strings.Cut(a.Machine, " ")
	return owner
}

// AsideIno returns the inode number in a name of the form that Linux gives to a removed file, or 0.
// That form is ".nfs", the number in 16 hexadecimal digits, and a counter in 8.
func AsideIno(name string) cluster.Ino {
	digits, ok := strings.CutPrefix(name, ".nfs")
	if !ok || len(digits) != 16+8 || strings.Trim(digits, "0123456789abcdef") != "" {
		return 0
	}
	ino, _ := strconv.ParseUint(digits[:16], 16, 64)
	return cluster.Ino(ino)
}

func asideKey(ino cluster.Ino) []byte { return appendUnlinkedKey(nil, unlinkedAside, ino) }

func (a *Aside) appendTo(dst []byte) []byte {
	dst = codec.AppendString(codec.AppendUvarint(dst, uint64(a.Dir)), a.Name)
	dst = codec.AppendString(codec.AppendUvarint(dst, uint64(a.UID)), a.Machine)
	dst = appendFlags(dst, a.Opened, a.Since != 0)
	if a.Since != 0 {
		dst = codec.AppendString(codec.AppendBool(codec.AppendUint64(dst, uint64(a.Since)), a.Shared), a.ancestors)
	}
	return dst
}

func decodeAsides(val []byte) (list []Aside, _ error) {
	d := codec.NewDec(val)
	for d.Len() > 0 && d.Err() == nil {
		a := Aside{Dir: cluster.Ino(d.Uvarint()), Name: d.String(maxString), UID: d.Uvarint32(), Machine: d.String(maxString)}
		var counted bool
		if a.Opened, counted = decodeFlags(&d); counted {
			a.Since, a.Shared, a.ancestors = cluster.Time(d.Uint64()), d.Bool(), d.String(maxString)
		}
		list = append(list, a)
	}
	return list, d.Done()
}

// Asides returns the Asides of a file, oldest first.
func (v View) Asides(ino cluster.Ino) []Aside {
	val, _ := v.Get(nil, asideKey(ino))
	list, err := decodeAsides(val)
	if err != nil {
		damaged("the hidden names of inode", uint64(ino))
	}
	return list
}

// AllAsides yields the Asides of all files.
func (v View) AllAsides(yield func(Aside) bool) {
	v.Ascend(appendUnlinkedBound(nil, unlinkedAside), appendUnlinkedBound(nil, unlinkedAside+1), func(key, _ []byte) bool {
		_, ino, _ := parseUnlinkedKey(key)
		return !slices.ContainsFunc(v.Asides(ino), func(a Aside) bool { return !yield(a) })
	})
}

// place returns the directory of a, or the nearest one above it if that has been removed.
func (a *Aside) place(v View) cluster.Ino {
	above := codec.NewDec([]byte(a.ancestors))
	for ino := a.Dir; ino != 0; ino = cluster.Ino(above.Uvarint()) {
		if dir, ok := v.Inode(ino); ok && !v.Removed(&dir) {
			return ino
		}
	}
	return cluster.RootIno
}

// AsideAt returns the Aside that has a name in dir, and whether there is one. The user who has
// removed the file also finds it where AsidesBelow lists it.
func (v View) AsideAt(dir cluster.Ino, name string, uid uint32) (Aside, bool) {
	if ino := AsideIno(name); ino != 0 {
		for _, a := range v.Asides(ino) {
			if a.Name == name && (a.Dir == dir || a.Since != 0 && a.UID == uid && a.place(v) == dir) {
				return a, true
			}
		}
	}
	return Aside{}, false
}

// A ListedAside is an Aside with its path in the volume, and its file.
type ListedAside struct {
	Aside
	Path string
	File cluster.Attr
}

// AsidesBelow returns the Asides at or below a path, which is empty for the root.
func (v View) AsidesBelow(top string) (list []ListedAside) {
	asides := slices.Collect(v.AllAsides)
	dirs := make([]cluster.Ino, len(asides))
	for i := range asides {
		dirs[i] = asides[i].place(v)
	}
	paths := v.DirPaths(dirs)
	for i, a := range asides {
		path := paths[dirs[i]] + "/" + a.Name
		if file, ok := v.Inode(AsideIno(a.Name)); ok && strings.HasPrefix(path+"/", top+"/") {
			list = append(list, ListedAside{Aside: a, Path: path, File: file})
		}
	}
	return list
}

// MayBeOpen reports whether a front-end has reported a file open, or has yet to report on it.
func (v View) MayBeOpen(ino cluster.Ino) bool {
	holders, _ := holdersOf(v.Reader, ino)
	return len(holders) > 0 || hasStates(v.Reader, ino)
}

func hasAside(r fsm.Reader, ino cluster.Ino) bool {
	_, ok := r.Get(nil, asideKey(ino))
	return ok
}

// setAsides stores the Asides of n. The caller stores n.
func (n *inode) setAsides(tx *fsm.Tx, list []Aside) {
	var val []byte
	n.Hidden = 0
	for _, a := range list {
		val = a.appendTo(val)
		if a.Since != 0 {
			n.Hidden++
		}
	}
	if val == nil {
		tx.Delete(asideKey(n.Ino))
	} else {
		tx.Set(asideKey(n.Ino), val)
	}
}

// dropAside ends an Aside of n. The caller stores n.
func (n *inode) dropAside(tx *fsm.Tx, ended Aside) {
	n.setAsides(tx, slices.DeleteFunc(View{Reader: tx}.Asides(n.Ino), func(a Aside) bool { return a == ended }))
}

// setsAside reports whether the new name becomes an Aside. A user's own name does not contain the file's number.
func (r *rename) setsAside(tx *fsm.Tx) bool {
	if !r.Aside || AsideIno(r.ToName) != r.moved.Ino || r.from != r.to || r.replaces {
		return false
	}
	if !r.Counted {
		return r.moved.Type == cluster.TypeRegular && !hasAside(tx, r.moved.Ino)
	}
	return r.moved.Type != cluster.TypeDirectory && r.moved.Hidden < maxAsides
}

func (r *rename) setAside(tx *fsm.Tx) cluster.Errno {
	v := View{Reader: tx}
	a := Aside{Dir: r.ToDir, Name: r.ToName, UID: r.Cred.UID, Machine: r.Machine, Opened: r.Opened}
	if r.Counted {
		_, locked := v.Conflict(r.moved.Ino, LockOwner{}, 0, maxOffset, false)
		a.Since, a.Shared, a.ancestors = tx.Time(), !locked, string(appendAncestors(nil, tx, r.to.Parent))
	}
	r.moved.setAsides(tx, append(v.Asides(r.moved.Ino), a))
	return removeEntry(tx, r.from, &r.source, &r.moved)
}

// removeAside runs a Remove of the name of an Aside. It does not touch the file, which may have been sealed since.
func removeAside(tx *fsm.Tx, c *Remove, a Aside) RemoveResult {
	n, _ := loadInode(tx, AsideIno(c.Name))
	dir, _ := loadInode(tx, c.Dir)
	n.dropAside(tx, a)
	if a.Since != 0 {
		n.storeOrDrop(tx)
	}
	settleHeld(tx, n.Ino)
	return RemoveResult{Dir: cluster.ChangeInfo{Before: dir.Change, After: dir.Change}, Attr: n.Attr}
}
