package pathfind

import (
	"maps"
	"strconv"
	"testing"
	"testing/synctest"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// In a decimalTree, directory n has the inodes 10n to 10n+9, named by their last digit.
// Those from firstFile on are files.
type decimalTree struct {
	firstFile cluster.Ino
	read      int
}

func (d *decimalTree) Inode(ino cluster.Ino) (cluster.Attr, bool) {
	if ino < d.firstFile {
		return cluster.Attr{Type: cluster.TypeDirectory, Nlink: 2, Parent: ino / 10}, true
	}
	return cluster.Attr{Type: cluster.TypeRegular, Nlink: 1}, ino < 2*d.firstFile
}

func (d *decimalTree) ReadDir(dir cluster.Ino, _ uint64, fn func(*volume.Dirent) bool) bool {
	for i := range cluster.Ino(10) {
		a, _ := d.Inode(10*dir + i)
		if d.read++; !fn(&volume.Dirent{Name: strconv.Itoa(int(i)), Ino: 10*dir + i, Type: a.Type}) {
			return false
		}
	}
	return true
}

func TestFinder(t *testing.T) {
	type hints = map[cluster.Ino]cluster.Ino
	type paths = map[cluster.Ino]string
	for name, c := range map[string]struct {
		firstFile cluster.Ino
		hints     hints
		want      paths
		maxRead   int
	}{
		"hint":        {1e8, hints{198765432: 19876543}, paths{198765432: "/v/9/8/7/6/5/4/3/2"}, 80},
		"directories": {1e8, hints{1: 0, 1234: 0}, paths{1: "/v", 1234: "/v/2/3/4"}, 30},
		"search":      {100, hints{123: 0, 145: 19}, paths{123: "/v/2/3", 145: "/v/4/5"}, 130},
		"deleted":     {100, hints{999: 0}, paths{}, 0},
		"budget":      {1e8, hints{198765432: 0}, paths{198765432: ""}, 1000},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, tree := NewFinder(), &decimalTree{firstFile: c.firstFile}
			f.budget = rate.NewLimiter(1, 1000)
			for range 5 { // cached
				if got := f.Paths(tree, "/v", c.hints); !maps.Equal(got, c.want) || tree.read > c.maxRead {
					t.Fatalf("%s: got %v from %d entries, want %v from at most %d", name, got, tree.read, c.want, c.maxRead)
				}
			}
			if left := int(f.budget.Tokens()); left != 1000-tree.read {
				t.Errorf("%s: the budget is %d after %d entries", name, left, tree.read)
			}
		})
	}
}
