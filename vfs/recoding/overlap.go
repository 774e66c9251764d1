package recoding

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// maxLinked bounds how many files with several names an Overlap remembers for one conversion.
const maxLinked = 1 << 20

// An Overlap tells one pass of a conversion which files belong to later conversions to
// another class. If it converted those too, the conversions would undo each other's work
// and never end. It is not safe for concurrent use.
type Overlap struct {
	view   View
	own    volume.Conversion
	rivals []volume.Conversion
	linked map[uint64]map[cluster.Ino]bool // by the ID of a rival
}

// Overlap returns the overlaps of c with the conversions that exist now.
func (v View) Overlap(c volume.Conversion) *Overlap {
	o := &Overlap{view: v, own: c, linked: map[uint64]map[cluster.Ino]bool{}}
	o.rivals = slices.DeleteFunc(v.Conversions(), func(other volume.Conversion) bool { return !o.isRival(&other) })
	return o
}

func (o *Overlap) isRival(c *volume.Conversion) bool {
	return c.ID > o.own.ID && c.State != volume.ConversionCancelled && !c.Produces(o.own.Class())
}

// Superseded reports whether a later conversion covers everything that this one does.
func (o *Overlap) Superseded() bool {
	root, _ := o.view.Inode(o.own.Dir)
	if root.Type != cluster.TypeDirectory {
		return o.convertedElsewhere(&root)
	}
	above := map[cluster.Ino]bool{}
	for a, ok := o.view.Inode(root.Parent); ok && !above[a.Ino]; a, ok = o.view.Inode(a.Parent) {
		above[a.Ino] = true
	}
	return slices.ContainsFunc(o.rivals, func(c volume.Conversion) bool {
		// The directory may have been moved there after that conversion had ended.
		return above[c.Dir] && (c.State == volume.Converting || c.Produces(root.Class))
	})
}

// Excludes reports whether a file, or a directory with all its contents, belongs to a later conversion.
func (o *Overlap) Excludes(e recode.Entry) bool {
	if e.Ino == o.own.Dir {
		return o.Superseded()
	}
	if c, ok := o.view.Conversion(e.Ino); ok && o.isRival(&c) {
		return true
	}
	if e.Type != cluster.TypeRegular || len(o.rivals) == 0 {
		return false
	}
	a, _ := o.view.Inode(e.Ino)
	return a.Nlink > 1 && o.convertedElsewhere(&a)
}

// convertedElsewhere reports whether a file has the class of a rival that has a name for it.
func (o *Overlap) convertedElsewhere(a *cluster.Attr) bool {
	return slices.ContainsFunc(o.rivals, func(c volume.Conversion) bool {
		if !c.Produces(a.Class) {
			return false
		}
		if o.linked[c.ID] == nil {
			o.linked[c.ID] = o.sharedFiles(c.Dir)
		}
		return o.linked[c.ID][a.Ino] || len(o.linked[c.ID]) >= maxLinked
	})
}

// sharedFiles returns the files below a directory that this conversion may reach too.
func (o *Overlap) sharedFiles(root cluster.Ino) map[cluster.Ino]bool {
	found := map[cluster.Ino]bool{}
	// A walk fails only if its visit does or its context ends.
	_ = treewalk.Walk(context.Background(), o.view.ReadDir, treewalk.Dir(root), treewalk.Rules{}, func(n *treewalk.Node) error {
		if n.IsDir() {
			return nil
		}
		if a, _ := o.view.Inode(n.Ino); a.Nlink > 1 || n.Ino == o.own.Dir {
			found[n.Ino] = true
		}
		if len(found) >= maxLinked {
			return treewalk.ErrStop
		}
		return nil
	})
	return found
}
