// Package pathfind finds the paths of files, which do not record their directories, with a
// bounded amount of work.
package pathfind

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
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
	type dir struct {
		ino  cluster.Ino
		path string
	}
	missing := 0
	for _, path := range paths {
		if path == "" {
			missing++
		}
	}
	for queue := []dir{{cluster.RootIno, root}}; len(queue) > 0 && missing > 0 && read < budget; queue = queue[1:] {
		d := queue[0]
		t.ReadDir(d.ino, 0, func(e *volume.Dirent) bool {
			if found, wanted := paths[e.Ino]; wanted && found == "" {
				paths[e.Ino] = d.path + "/" + e.Name
				missing--
			}
			if e.Type == cluster.TypeDirectory && len(d.path) < maxPath {
				queue = append(queue, dir{e.Ino, d.path + "/" + e.Name})
			}
			read++
			return missing > 0 && read < budget
		})
	}
	return read
}
