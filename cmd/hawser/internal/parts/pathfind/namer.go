package pathfind

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/vfs"
)

const (
	rememberedDirs  = 128 << 10
	rememberedFiles = 32 << 10
	// rememberedPast is for the files in snapshots, which the parent index may lack. It holds all names of one sweep.
	rememberedPast = 128 << 10
	// rememberedSweeps is the number of snapshots whose last sweep a Namer knows.
	rememberedSweeps = 256

	// A Namer's budget of directory entries, for the directories whose names it does not remember.
	scannedPerSecond = 200_000
	scannedBurst     = 1_000_000

	maxNamedDepth = 1024
	maxNamedPath  = 4096 // bytes

	// Unnamed stands for the elements of a path that are unknown or omitted.
	Unnamed = "?"
)

// A Volume is this node's replica of a volume.
type Volume struct {
	Name string
	View volume.View
}

// A Location is where a file is.
type Location struct {
	Path     string // /VOLUME/REST, without junctions and without the elements of a snapshot
	Snapshot string // the name of the snapshot that the file is in
	Partial  bool   // the path has the element Unnamed, or is the last known one of a removed file
}

// A Namer tells the current path of one file at a time, usually with one read for each element. It
// remembers the names under which clients have found files, and checks a name before it uses it.
// Other files are in the volume's parent index. Other directories are searched in their parents,
// within a budget. It is safe for concurrent use.
type Namer struct {
	volume      func(cluster.VolumeID) (Volume, bool)
	unindexed   func(cluster.VolumeID)
	dirs, files *lru.Cache[inode, link]
	past        *lru.Cache[inode, link]
	swept       *lru.Cache[inode, time.Time] // by the root of a snapshot
	finder      *Finder

	scanning sync.Mutex
	budget   *rate.Limiter
}

type inode struct {
	volume   cluster.VolumeID
	snapshot cluster.SnapshotID
	ino      cluster.Ino
}

type link struct {
	dir  cluster.Ino
	name string
}

// NewNamer returns a Namer for the replicas that open returns. It calls unindexed, which must not
// block, whenever it works on a volume whose parent index is incomplete.
func NewNamer(open func(cluster.VolumeID) (Volume, bool), unindexed func(cluster.VolumeID)) *Namer {
	dirs, _ := lru.New[inode, link](rememberedDirs) // the sizes are valid
	files, _ := lru.New[inode, link](rememberedFiles)
	past, _ := lru.New[inode, link](rememberedPast)
	swept, _ := lru.New[inode, time.Time](rememberedSweeps)
	return &Namer{
		volume: open, unindexed: unindexed, dirs: dirs, files: files, past: past, swept: swept, finder: NewFinder(),
		budget: rate.NewLimiter(scannedPerSecond, scannedBurst),
	}
}

// filesIn returns the remembered names of the files in a snapshot, or in the live trees for 0.
func (n *Namer) filesIn(snapshot cluster.SnapshotID) *lru.Cache[inode, link] {
	if snapshot != 0 {
		return n.past
	}
	return n.files
}

// Found remembers the name of a file. t must have all its fields.
func (n *Namer) Found(t fileaudit.Target, isDir bool) {
	names := n.filesIn(t.File.Snapshot)
	if isDir {
		names = n.dirs
	}
	names.Add(inode{t.File.Volume, t.File.Snapshot, t.File.Ino}, link{t.Dir.Ino, t.Name})
}

// Locate returns the location of a target according to this node's replica.
func (n *Namer) Locate(t fileaudit.Target) Location {
	f, names := t.File, make([]string, 0, 16)
	if t.Name != "" {
		// A refused name can have any bytes, and must not pass for a path.
		f, names = t.Dir, append(names, strings.ReplaceAll(t.Name, "/", `\x2f`))
	}
	if f.Snapshot == vfs.SnapshotList {
		f, names = fileaudit.File(vfs.File(f).At(0)), append(names, vfs.SnapshotDir)
	}
	if file := vfs.File(f); file.Control() {
		if !file.IsControlDir() {
			names = append(names, file.ControlName())
		}
		f, names = fileaudit.File(file.At(0)), append(names, vfs.ControlDir)
	}
	if f.Volume == cluster.ClusterGroup {
		return locationOf(names, Location{})
	}
	v, ok := n.volume(f.Volume)
	if !ok {
		return locationOf(append(names, Unnamed), Location{Partial: true})
	}
	if !v.View.NamesIndexed() {
		n.unindexed(f.Volume)
	}
	a := ascent{Namer: n, live: v.View, tree: v.View, at: inode{f.Volume, f.Snapshot, f.Ino}}
	if f.Snapshot != 0 {
		a.found.Snapshot = Unnamed
		if past, err := v.View.At(f.Snapshot); err == nil {
			a.tree, a.found.Snapshot = past.View, past.Info.Name
		}
	}
	names = a.climb(names)
	return locationOf(append(names, v.Name), a.found)
}

// locationOf sets the path of l from its elements, which are innermost first. It shortens a long path in the middle.
func locationOf(names []string, l Location) Location {
	var path strings.Builder
	path.Grow(128)
	for i, name := range slices.Backward(names) {
		if i > 0 && path.Len()+len(name) > maxNamedPath {
			path.WriteString("/" + Unnamed + "/" + names[0])
			l.Partial = true
			break
		}
		path.WriteByte('/')
		path.WriteString(name)
	}
	if l.Path = path.String(); l.Path == "" {
		l.Path = "/"
	}
	return l
}

// An ascent goes from a file up to the root of its volume.
type ascent struct {
	*Namer
	live, tree volume.View // tree is the snapshot that has the file, or live
	at         inode
	found      Location
}

// climb appends the elements of the path of a.at, innermost first.
func (a *ascent) climb(names []string) []string {
	for depth := 0; a.at.ino != cluster.RootIno; depth++ {
		l := a.link()
		if l.dir == 0 || depth == maxNamedDepth {
			a.found.Partial = true
			return append(names, Unnamed)
		}
		names, a.at.ino = append(names, l.name), l.dir
	}
	return names
}

// link returns an entry of a.at, or the zero link.
func (a *ascent) link() link {
	remembered, ok := a.dirs.Get(a.at)
	if !ok {
		remembered, ok = a.filesIn(a.at.snapshot).Get(a.at)
	}
	if ok && a.holds(remembered) {
		return remembered
	}
	attr, exists := a.tree.Inode(a.at.ino)
	var l link
	switch {
	case !exists && ok:
		// The file is gone, or this replica has not applied its creation yet.
		return remembered
	case !exists || attr.Nlink == 0:
	case attr.Type == cluster.TypeDirectory:
		l = a.scan(attr.Parent)
	default:
		l = a.fileLink()
	}
	if l.dir != 0 {
		return l
	}
	a.found.Partial = true
	if !ok && attr.Type == cluster.TypeDirectory {
		return link{attr.Parent, Unnamed}
	}
	return remembered
}

// holds reports whether l is an entry of a.at.
func (a *ascent) holds(l link) bool {
	e, ok := a.tree.Lookup(l.dir, l.name)
	return ok && e.Ino == a.at.ino
}

// fileLink finds a file that is not a directory. The parent index has only the live tree, and may be incomplete.
func (a *ascent) fileLink() link {
	dir, name, ok := a.live.NameOf(a.at.ino)
	if l := (link{dir, name}); ok && (a.at.snapshot == 0 || a.holds(l)) {
		return l
	}
	if a.at.snapshot != 0 {
		a.sweep()
		if l, ok := a.past.Get(a.at); ok && a.holds(l) {
			return l
		}
	}
	root := fmt.Sprint(a.at.volume, "@", a.at.snapshot)
	path := a.finder.Paths(a.tree, root, map[cluster.Ino]cluster.Ino{a.at.ino: 0})[a.at.ino]
	l := link{dir: cluster.RootIno}
	for _, name := range strings.Split(path, "/")[1:] {
		if l.name != "" {
			e, _ := a.tree.Lookup(l.dir, l.name)
			l.dir = e.Ino
		}
		l.name = name
	}
	if !a.holds(l) {
		return link{}
	}
	a.filesIn(a.at.snapshot).Add(a.at, l)
	return l
}

// sweep remembers the files among the first SearchEntries entries of the snapshot, unless it has just done so. A client
// that reads one deleted file usually reads many, and a search for each of them would soon spend the budget.
func (a *ascent) sweep() {
	a.scanning.Lock()
	defer a.scanning.Unlock()
	now, root := time.Now(), inode{a.at.volume, a.at.snapshot, cluster.RootIno}
	last, _ := a.swept.Get(root)
	if now.Sub(last) < cacheFor || a.budget.TokensAt(now) < SearchEntries {
		return
	}
	a.swept.Add(root, now)
	read := 0
	for dirs := []cluster.Ino{cluster.RootIno}; len(dirs) > 0 && read < SearchEntries; dirs = dirs[1:] {
		a.tree.ReadDir(dirs[0], 0, func(e *volume.Dirent) bool {
			if e.Type == cluster.TypeDirectory {
				dirs = append(dirs, e.Ino)
			} else {
				a.past.Add(inode{root.volume, root.snapshot, e.Ino}, link{dirs[0], e.Name})
			}
			read++
			return read < SearchEntries
		})
	}
	a.budget.ReserveN(now, read)
}

// scan searches the directory a.at in its parent. It also remembers the subdirectories that it passes.
func (a *ascent) scan(parent cluster.Ino) (found link) {
	a.scanning.Lock()
	defer a.scanning.Unlock()
	if l, ok := a.dirs.Get(a.at); ok && a.holds(l) { // another scan has passed it meanwhile
		return l
	}
	now := time.Now()
	budget, read := int(a.budget.TokensAt(now)), 0
	a.tree.ReadDir(parent, 0, func(e *volume.Dirent) bool {
		if e.Type == cluster.TypeDirectory {
			a.dirs.Add(inode{a.at.volume, a.at.snapshot, e.Ino}, link{parent, e.Name})
		}
		if e.Ino == a.at.ino {
			found = link{parent, e.Name}
		}
		read++
		return found.dir == 0 && read < budget
	})
	a.budget.ReserveN(now, read)
	return found
}
