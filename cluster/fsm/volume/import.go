package volume

import (
	"cmp"
	"path"
	"strings"
	"unicode/utf8"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// The limits of the import commands.
const (
	MaxImportBatch = 256           // objects, paths or blobs
	MaxImportKey   = maxObjectName // bytes in a key or an ETag
	MaxImportPath  = MaxImportKey + cluster.MaxName
)

// An ImportPass is one listing of a bucket into the tree at Root. Its commands fail with
// ECONFLICT unless Fence holds.
type ImportPass struct {
	Fence  JobFence
	Root   cluster.Ino
	Number uint64 // from 1, rising with each refresh
}

// An ImportedObject is a version of an object. If Path ends with a slash, it is a directory.
type ImportedObject struct {
	Path     string // below the root, and below the prefix in the remote
	ETag     string
	Size     uint64
	Modified cluster.Time
}

// ImportObjects creates files that refer to objects, and their directories, with the owner
// of the root. A changed object gets a new inode. The work is bounded: the result has an
// ImportOutcome byte for each object that is finished, and the caller resends the others.
// Repeating an object in one pass repeats its outcome.
type ImportObjects struct {
	ImportPass
	Remote  cluster.RemoteID
	Prefix  string
	Gen     uint32 // of new inodes
	Objects []ImportedObject
}

// An ImportOutcome says what became of an object. The numbers are stored.
type ImportOutcome uint8

// The outcomes of an import.
const (
	ImportAdded ImportOutcome = iota + 1
	ImportReplaced
	ImportUnchanged
	ImportIsDirectory // skipped: a directory has its name
	ImportConflict    // skipped: a client's file is in its way
)

// PruneImport removes the Paths that an earlier pass imported and this one did not. It
// keeps files that a client has written or moved, and directories that are not empty.
// With FeatureImportDeletions, DeleteEntries does that instead, and this command only tests a fence.
type PruneImport struct {
	ImportPass
	Paths []string
}

// An importMark says that an import made an inode. A change to the file's data clears it.
type importMark struct {
	path    uint64 // hash of the root and the path, so that the mark does not follow a rename
	version uint64 // hash of the object's identity
	pass    uint64 // the last one that listed it
	outcome ImportOutcome
}

func (p *ImportPass) pathHash(name string) uint64 {
	return siphash.Hash(uint64(p.Root), 0, []byte(name)) | 1
}

// owns reports whether n is what an import into this root put at a path.
func (p *ImportPass) owns(n *inode, name string) bool { return n.imported.path == p.pathHash(name) }

// Listed reports whether ino was imported at a path, and if so whether this pass has listed it.
func (p *ImportPass) Listed(v View, ino cluster.Ino, name string) (imported, listed bool) {
	n, _ := loadInode(v.Reader, ino)
	imported = p.owns(&n, name)
	return imported, imported && n.imported.pass == p.Number
}

// CheckImportPath returns why a relative path cannot be imported, as CheckName does, or OK.
func CheckImportPath(name string) cluster.Errno {
	if !utf8.ValidString(name) {
		return cluster.EBADNAME
	}
	for part := range strings.SplitSeq(name, "/") {
		if errno := CheckName(part); errno != cluster.OK {
			return errno
		}
	}
	return cluster.OK
}

func (p *ImportPass) loadRoot(tx *fsm.Tx) (inode, cluster.Errno) {
	root, ok := loadInode(tx, p.Root)
	switch {
	case !p.Fence.holds(tx):
		return root, cluster.ECONFLICT
	case p.Number == 0:
		return root, cluster.EINVAL
	case !ok:
		return root, cluster.ESTALE
	}
	return root, cluster.OK
}

// mayPrune reports whether n is at a path that an earlier pass imported and this one did not, and
// holds nothing of a client's.
func (p *ImportPass) mayPrune(tx *fsm.Tx, n *inode, name string) bool {
	return p.owns(n, name) && n.imported.pass < p.Number && n.Entries == 0 && !awaitWriters(tx, n.Ino)
}

func applyImportObjects(tx *fsm.Tx, _ *fsm.Envelope, c *ImportObjects, dst []byte) ([]byte, cluster.Errno) {
	root, errno := c.loadRoot(tx)
	if errno != cluster.OK {
		return dst, errno
	}
	w := importWalk{ImportObjects: c, tx: tx, uid: root.UID, gid: root.GID, dirs: map[string]cluster.Ino{".": c.Root}}
	for i := 0; i < len(c.Objects) && w.work < importStep; i++ {
		outcome, errno := w.object(&c.Objects[i])
		if errno = cmp.Or(tx.Refusal(), errno); errno != cluster.OK || outcome == 0 {
			return dst, errno
		}
		dst = append(dst, byte(outcome))
	}
	return dst, cluster.OK
}

func applyPruneImport(tx *fsm.Tx, env *fsm.Envelope, c *PruneImport, dst []byte) ([]byte, cluster.Errno) {
	root, errno := c.loadRoot(tx)
	if errno != cluster.OK {
		return dst, errno
	}
	for _, name := range c.Paths {
		dir, n := c.Root, root
		for part := range strings.SplitSeq(name, "/") {
			dir, n = n.Ino, childInode(tx, n.Ino, part)
		}
		if !c.mayPrune(tx, &n, name) {
			continue
		}
		if _, errno := applyRemove(tx, env, &Remove{Dir: dir, Name: path.Base(name)}, nil); errno != cluster.OK {
			return dst, errno
		}
	}
	return dst, cluster.OK
}

// childInode returns the inode of an entry, or one with Ino 0.
func childInode(tx *fsm.Tx, dir cluster.Ino, name string) inode {
	e, ok := View{Reader: tx}.Lookup(dir, name)
	if !ok {
		return inode{}
	}
	return mustInode(tx, &e)
}
