// Package recoding adapts a volume's state machine to package datastore/recode.
package recoding

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/recode"
)

// A View implements the queries of recode.Volume and recode.Tree.
type View struct{ volume.View }

// ToCode implements recode.Volume.
func (v View) ToCode(after cluster.BlobID, n int) (list []recode.Listed) {
	v.View.ToCode(after, func(x volume.ToCode) bool {
		list = append(list, recode.Listed(x))
		return len(list) < n
	})
	return list
}

// Listed implements recode.Tree.
func (v View) Listed(b cluster.BlobID) (l recode.Listed, ok bool) {
	v.View.ToCode(b-1, func(x volume.ToCode) bool {
		l, ok = recode.Listed(x), x.Blob == b
		return false
	})
	return l, ok
}

// Form implements recode.Volume.
func (v View) Form(id cluster.BlobID) (f recode.Form, ok bool) {
	b, ok := v.View.Blob(id)
	if !ok {
		return f, false
	}
	set, ok := v.ReplicaSet(b.Set)
	if !ok && b.Remote == 0 {
		return f, false
	}
	if v.Lost(&b) {
		return f, false // there is nothing to rewrite
	}
	f = recode.Form{
		Stored: b.Stored, Len: b.Len, CRC: b.CRC, Code: set.Code, Copies: set.Copies, Disk: set.Disk, Set: b.Set, Queued: b.Queued,
		Members: v.BlobMembers(&b, &set), Remote: b.Remote, Imported: b.Kind == volume.Imported,
	}
	if f.Imported {
		_, f.Unverified = v.Unverified(id)
	}
	owners, known := v.Owners(&b)
	f.Known = known
	for _, ino := range owners {
		if class, ok := v.LastClass(ino); ok && !slices.Contains(f.Classes, class) {
			f.Classes = append(f.Classes, class)
		}
	}
	return f, true
}

// Entries implements recode.Tree.
func (v View) Entries(dir cluster.Ino, after uint64, n int) (page []recode.Entry) {
	v.ReadDir(dir, after, func(e *volume.Dirent) bool {
		page = append(page, recode.Entry{Ino: e.Ino, Type: e.Type, Cookie: e.Cookie})
		return len(page) < n
	})
	return page
}

// Class implements recode.Tree.
func (v View) Class(ino cluster.Ino) (cluster.Class, bool) {
	a, ok := v.Inode(ino)
	return a.Class, ok
}

// Blobs implements recode.Tree.
func (v View) Blobs(ino cluster.Ino, off uint64, n int) (ids []cluster.BlobID, next uint64) {
	v.Extents(ino, off, cluster.MaxFileSize, func(e *volume.Extent) bool {
		next = e.End()
		if e.Blob != 0 && (len(ids) == 0 || ids[len(ids)-1] != e.Blob) {
			ids = append(ids, e.Blob)
		}
		return len(ids) < n
	})
	return ids, next
}
