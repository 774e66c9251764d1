// Package pathfind finds the paths of files, which do not record their directories, with a
// bounded amount of work.
package pathfind

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/treewalk"
)

const (
	// SearchEntries is the usual budget of a Search.
	SearchEntries = 100_000
	// maxPath is the length in bytes of the longest path that Search descends from.
	maxPath = 1024
)

// A Tree is the part of a volume.View that holds names.
type Tree interface {
	Inode(cluster.Ino) (cluster.Attr, bool)
	ReadDir(dir cluster.Ino, cookie uint64, fn func(*volume.Dirent) bool) (eof bool)
}

// Search fills in the empty values of paths, breadth-first, with paths that start with root.
// It reads at most budget entries, and returns how many it read.
func Search(t Tree, root string, paths map[cluster.Ino]string, budget int) (read int) {
	path := func(n *treewalk.Node) string { return root + "/" + n.Path() }
	missing := 0
	for _, found := range paths {
		if found == "" {
			missing++
		}
	}
	budgeted := func(dir cluster.Ino, after uint64, fn func(*volume.Dirent) bool) (eof bool) {
		return read >= budget || t.ReadDir(dir, after, func(e *volume.Dirent) bool { read++; return fn(e) && read < budget })
	}
	// A walk fails only if its visit does or its context ends.
	_ = treewalk.Walk(context.Background(), budgeted, treewalk.Dir(cluster.RootIno), treewalk.Rules{BreadthFirst: true}, func(n *treewalk.Node) error {
		if found, wanted := paths[n.Ino]; wanted && found == "" && n.Depth > 0 {
			paths[n.Ino] = path(n)
			missing--
		}
		switch {
		case missing == 0:
			return treewalk.ErrStop
		case n.IsDir() && n.Depth > 0 && len(path(n))-len("/"+n.Name) >= maxPath:
			return treewalk.ErrSkip
		}
		return nil
	})
	return read
}
