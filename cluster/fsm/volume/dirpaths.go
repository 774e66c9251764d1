package volume

import (
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// DirPaths returns the paths of directories: "" for the root, "/a/b" below it. It reads
// each ancestor once. A directory that is moved or deleted meanwhile may be missing.
func (v View) DirPaths(dirs []cluster.Ino) map[cluster.Ino]string {
	parents, wanted := map[cluster.Ino]cluster.Ino{}, map[cluster.Ino]int{}
	for _, ino := range dirs {
		for ; ino > cluster.RootIno && parents[ino] == 0; ino = parents[ino] {
			a, _ := v.Inode(ino)
			parents[ino] = a.Parent
			wanted[a.Parent]++
		}
	}
	names := map[cluster.Ino]string{}
	for dir, left := range wanted {
		v.ReadDir(dir, 0, func(e *Dirent) bool {
			if parents[e.Ino] == dir {
				names[e.Ino] = "/" + e.Name
				left--
			}
			return left > 0
		})
	}
	paths := map[cluster.Ino]string{}
	for _, dir := range dirs {
		var parts []string
		ino := dir
		for ; names[ino] != "" && len(parts) < len(names); ino = parents[ino] {
			parts = append(parts, names[ino])
		}
		if ino == cluster.RootIno {
			slices.Reverse(parts)
			paths[dir] = strings.Join(parts, "")
		}
	}
	return paths
}
