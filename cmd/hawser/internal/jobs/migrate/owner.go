package migrate

import (
	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A migration may replace or delete only what it has copied, where it has put it. Four things show that:
//
//   - An inode is not Intact after a client has changed it, or after a file has got another name by any means.
//   - The marks of earlier migrations, forgotten or not, are older than this one's record.
//   - The copies of later migrations lie below a root with rootStamp. A directory that is moved out
//     of there, or within this tree, has the placeStamp of its former place.
//   - A migration that began within another's copy has a tag in the stamps of its files. Otherwise it
//     would take one of the other's for its own once that has changed a hard link to it from outside.
//
// With Overwrite, a pass also enters such directories. Their files would then look like its own, so
// they have foreignStamp until it has matched each of those with the source, or deletes it.

// The stamps of directories besides placeStamp, which is odd.
const (
	noStamp      = 0 // of a directory that an earlier release has copied
	rootStamp    = 2 // marks the destination of a migration, and outlasts its record
	foreignStamp = 4 // of a directory that may hold copies which this migration has not put there
)

// placeStamp returns the stamp of a directory that this migration has given a name in parent.
func (x *Migration) placeStamp(parent cluster.Ino, name string) uint64 {
	return siphash.Hash(x.Job.ID, uint64(parent), []byte(name)) | 1
}

// tagMask selects the bits of a file's stamp that hold the tag of a nested migration.
const tagMask = 1<<24 - 1

// tagged returns the stamp that this migration gives a file. A digest of 0 matches no file of the source.
func (s *Spec) tagged(digest uint64) uint64 {
	if !s.Nested {
		return digest
	}
	return digest&^tagMask | siphash.Hash(0, uint64(s.Root), nil)&tagMask | 1
}

// isInCopy reports whether a directory is, or lies below, one that a migration has copied or filled.
func isInCopy(v volume.View, dir cluster.Ino) bool {
	n := v.Migrated(dir)
	for n.Source.State == 0 && n.Ino != n.Parent {
		n = v.Migrated(n.Parent)
	}
	return n.Source.State != 0
}

// hasCopied reports whether an inode is an unchanged copy, and not that of an earlier migration.
func (x *Migration) hasCopied(n *volume.MigratedInode) bool {
	hasTag := n.Type == cluster.TypeDirectory || n.Source.Stamp == x.tagged(n.Source.Stamp)
	return n.Intact && n.Marked > x.Job.ID && hasTag
}

// owns reports whether the inode with a name in one of this migration's directories is its own copy.
// Without a stamp, that is certain only of a directory that nothing has touched since it was finished.
func (x *Migration) owns(name string, n *volume.MigratedInode) bool {
	switch {
	case !x.hasCopied(n):
		return false
	case n.Type != cluster.TypeDirectory:
		return true
	case n.Source.Stamp == noStamp:
		return n.Marked == n.Change
	}
	return n.Source.Stamp == x.placeStamp(n.Parent, name)
}

// mayTakeOver reports whether the inode that has the directory's name may become its copy, or make
// way for that, without Overwrite.
func (d *directory) mayTakeOver(old *volume.MigratedInode) bool {
	switch {
	case d.owns(string(d.entry.Name), old):
		return true
	case old.Type != cluster.TypeDirectory, !old.Intact, old.Source.Stamp == rootStamp:
		return false
	case d.hasCopied(old):
		return old.Source.Stamp == noStamp
	}
	return old.Source.ID == d.entry.ID // an earlier migration has copied the same directory
}

// looksOwned reports whether a pass would take an entry of the directory for its own copy.
func (d *directory) looksOwned(e volume.Dirent) bool {
	n := d.Volume.View().Migrated(e.Ino)
	return d.owns(e.Name, &n)
}

// beingCopied returns the active migration whose walk can enter a directory below its root.
func beingCopied(v volume.View, dir cluster.Ino) (Migration, bool) {
	for n := v.Migrated(dir); n.Intact && n.Source.Stamp != rootStamp && n.Ino != n.Parent; n = v.Migrated(n.Parent) {
		if _, isRoot := v.Job(jobKey(n.Ino)); isRoot {
			break
		}
		if outer, ok := Find(v, n.Parent); ok {
			return outer, outer.Active()
		}
	}
	return Migration{}, false
}
