package pathfind

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const (
	// A Finder's budget of directory entries, however often it is asked.
	entriesPerSecond = 50_000
	entriesBurst     = 2_000_000

	cachedPaths = 4096
	cacheFor    = 30 * time.Second
	maxDepth    = 256
)

// A Finder names files for repeated display. It is safe for concurrent use.
type Finder struct {
	mu     sync.Mutex
	budget *rate.Limiter
	cache  *simplelru.LRU[query, result]
}

type query struct {
	root      string
	ino, hint cluster.Ino
}

type result struct {
	path string
	at   time.Time
}

// NewFinder returns a Finder with a full budget.
func NewFinder() *Finder {
	cache, _ := simplelru.NewLRU[query, result](cachedPaths, nil) // the size is valid
	return &Finder{budget: rate.NewLimiter(entriesPerSecond, entriesBurst), cache: cache}
}

// Paths returns the paths of the keys of hints, or "" where it finds none. A hint is the
// file's probable directory, or 0. root is the tree's own path. Results can be 30 s old.
func (f *Finder) Paths(t Tree, root string, hints map[cluster.Ino]cluster.Ino) map[cluster.Ino]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	paths, fresh := map[cluster.Ino]string{}, map[cluster.Ino]string{}
	c := climb{tree: t, parents: map[cluster.Ino]cluster.Ino{}, names: map[cluster.Ino]string{}}
	for ino, hint := range hints {
		if r, ok := f.cache.Get(query{root, ino, hint}); ok && now.Sub(r.at) < cacheFor {
			paths[ino] = r.path
		} else if a, ok := t.Inode(ino); ok && a.Nlink > 0 {
			fresh[ino] = ""
			c.addAncestors(ino, cmp.Or(a.Parent, hint))
		}
	}
	budget := int(f.budget.TokensAt(now))
	read := c.readNames(budget)
	for ino := range fresh {
		fresh[ino] = c.path(root, ino)
	}
	read += Search(t, root, fresh, min(budget-read, SearchEntries))
	f.budget.ReserveN(now, read)
	for ino, path := range fresh {
		paths[ino] = path
		f.cache.Add(query{root, ino, hints[ino]}, result{path, now})
	}
	return paths
}

// A climb names files from their directories upwards. It reads each directory once.
type climb struct {
	tree    Tree
	parents map[cluster.Ino]cluster.Ino
	names   map[cluster.Ino]string
}

func (c *climb) addAncestors(ino, parent cluster.Ino) {
	for depth := 0; depth < maxDepth && ino != cluster.RootIno && parent != 0; depth++ {
		c.parents[ino] = parent
		a, _ := c.tree.Inode(parent)
		ino, parent = parent, a.Parent
	}
}

func (c *climb) readNames(budget int) (read int) {
	wanted := map[cluster.Ino]int{}
	for _, dir := range c.parents {
		wanted[dir]++
	}
	for dir, left := range wanted {
		if read >= budget {
			break
		}
		c.tree.ReadDir(dir, 0, func(e *volume.Dirent) bool {
			if c.parents[e.Ino] == dir && c.names[e.Ino] == "" {
				c.names[e.Ino] = "/" + e.Name
				left--
			}
			read++
			return left > 0 && read < budget
		})
	}
	return read
}

func (c *climb) path(root string, ino cluster.Ino) (path string) {
	for depth := 0; depth < maxDepth && c.names[ino] != ""; depth++ {
		path, ino = c.names[ino]+path, c.parents[ino]
	}
	if ino != cluster.RootIno {
		return ""
	}
	return root + path
}
