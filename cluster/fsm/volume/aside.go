package volume

import (
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// An Aside is the name to which a client has renamed a file that it has removed but still uses. The name is in no
// directory, so to everything else the file is removed. The Aside only keeps the file from being reaped.
// A Remove of the name ends the Aside, and a Link to the name turns it into an ordinary entry. A file has at most one.
type Aside struct {
	Dir     cluster.Ino // may be gone
	Name    string
	UID     uint32 // of the user who has removed the file
	Machine string // names the client in a way that outlasts its state
	Opened  bool   // the file was open, so its recorded states tell whether it is still used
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
	return codec.AppendBool(dst, a.Opened)
}

func decodeAside(val []byte) (Aside, error) {
	d := codec.NewDec(val)
	a := Aside{Dir: cluster.Ino(d.Uvarint()), Name: d.String(maxString), UID: d.Uvarint32(), Machine: d.String(maxString), Opened: d.Bool()}
	return a, d.Done()
}

// Aside returns a file's Aside, and whether it has one.
func (v View) Aside(ino cluster.Ino) (Aside, bool) {
	val, ok := v.Get(nil, asideKey(ino))
	if !ok {
		return Aside{}, false
	}
	a, err := decodeAside(val)
	if err != nil {
		damaged("the hidden name of inode", uint64(ino))
	}
	return a, true
}

// AsideAt returns the Aside that has a name in dir, and whether there is one.
func (v View) AsideAt(dir cluster.Ino, name string) (a Aside, ok bool) {
	if ino := AsideIno(name); ino != 0 {
		a, ok = v.Aside(ino)
	}
	return a, ok && a.Dir == dir && a.Name == name
}

// UnopenedAsides returns the files that have an Aside, and that no front-end has reported open or has yet to report on.
func (v View) UnopenedAsides() (inos []cluster.Ino) {
	v.Ascend(appendUnlinkedBound(nil, unlinkedAside), appendUnlinkedBound(nil, unlinkedAside+1), func(key, _ []byte) bool {
		_, ino, _ := parseUnlinkedKey(key)
		if holders, _ := holdersOf(v.Reader, ino); len(holders) == 0 && !hasStates(v.Reader, ino) {
			inos = append(inos, ino)
		}
		return true
	})
	return inos
}

func hasAside(r fsm.Reader, ino cluster.Ino) bool {
	_, ok := r.Get(nil, asideKey(ino))
	return ok
}

// setsAside reports whether the new name becomes an Aside. A user's own name does not contain the file's number.
func (r *rename) setsAside(tx *fsm.Tx) bool {
	isOwnNumber := r.moved.Type == cluster.TypeRegular && AsideIno(r.ToName) == r.moved.Ino
	return r.Aside && isOwnNumber && r.from == r.to && !r.replaces && !hasAside(tx, r.moved.Ino)
}

func (r *rename) setAside(tx *fsm.Tx) cluster.Errno {
	a := Aside{Dir: r.ToDir, Name: r.ToName, UID: r.Cred.UID, Machine: r.Machine, Opened: r.Opened}
	tx.Set(asideKey(r.moved.Ino), a.appendTo(nil))
	return removeEntry(tx, r.from, &r.source, &r.moved)
}

// removeAside runs a Remove of the name of an Aside.
func removeAside(tx *fsm.Tx, c *Remove) RemoveResult {
	n, _ := loadInode(tx, AsideIno(c.Name))
	dir, _ := loadInode(tx, c.Dir)
	tx.Delete(asideKey(n.Ino))
	settleHeld(tx, n.Ino)
	return RemoveResult{Dir: cluster.ChangeInfo{Before: dir.Change, After: dir.Change}, Attr: n.Attr}
}
