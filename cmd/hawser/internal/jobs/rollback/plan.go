package rollback

import (
	"cmp"
	"context"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const (
	maxPlanned = 2_000_000 // names in memory
	maxLosses  = 10
)

var errTooLarge = cluster.EFBIG.Errorf("more than %d names have changed or are hard links: roll back the subdirectories one by one", maxPlanned)

// A node is an inode of the snapshot, and the live inode that takes its place.
type node struct {
	source cluster.Ino
	ino    cluster.Ino // 0 until it is created
	path   string
	tree   cluster.Ino // the root of the quota tree that it ends up in, or 0
	// quotaDir is a directory itself, or for a new one its nearest ancestor that exists.
	quotaDir cluster.Ino
	// childQuotas are those above it that each_child will create during the rollback.
	childQuotas []*childQuota

	names []name   // that it lacks
	named bool     // it already has one of its names
	from  *surplus // the entry that is renamed to names[0]
	reset bool     // its attributes differ
}

// A name is an entry that the snapshot has.
type name struct {
	dir  *node
	name string
}

// A surplus is a live entry that the snapshot does not have.
type surplus struct {
	dir    cluster.Ino
	name   string
	path   string
	ino    cluster.Ino
	isDir  bool
	wanted bool // the snapshot has another inode under this name
}

// A plan lists the steps of a rollback, in their order.
type plan struct {
	Summary
	snapshot volume.SnapshotView

	removeFiles []*surplus
	removeDirs  []*surplus // each follows its subdirectories
	moveAside   []*surplus // they are needed for now, but so are their names
	dirs        []*node    // to create, move or reset; each precedes its subdirectories
	files       []*node
	removeLast  []*surplus // directories that contain something to move
	times       []*node    // directories whose times change on the way
}

func (p *plan) steps() uint64 {
	return uint64(len(p.removeFiles) + len(p.removeDirs) + len(p.moveAside) + len(p.dirs) + len(p.files) + len(p.removeLast) + len(p.times))
}

// A sighting says where the live tree has a file that was renamed, or has or had several names.
type sighting struct {
	dir   cluster.Ino // one of its directories
	names uint32
}

// A planner pairs each inode of the snapshot with a live one: with itself if that is still
// in the tree, or else with a newer inode of the same name, which an earlier rollback may have
// created. It never pairs files of different contents. Data is thus not overwritten in place,
// where it could mix with a client's late writes or show through a link outside the tree.
type planner struct {
	plan
	Target
	live    volume.View // for quotas, seals and opens
	present volume.View // the tree to change
	usage   usageChange
	seals   map[cluster.Ino]string // the path of each active seal, by its root

	seen    map[cluster.Ino]sighting
	linked  map[cluster.Ino]*node  // files with several names, by source
	kept    map[cluster.Ino]*node  // by live inode, unless its only name is already right
	removed map[cluster.Ino]uint32 // how many names a file loses, if it has several
	surplus []*surplus             // in paired directories
}

func makePlan(ctx context.Context, live, present volume.View, t Target, now cluster.Time) (*plan, error) {
	if err := checkWritable(live, t); err != nil {
		return nil, err
	}
	snapshot, err := live.At(t.Snapshot)
	if err != nil {
		return nil, errDeleted
	}
	p := &planner{
		snapshot: snapshot, Target: t, live: live, present: present, usage: usageChange{live: live, now: now, quotas: map[volume.QuotaKey]*quotaChange{}},
		seen: map[cluster.Ino]sighting{}, linked: map[cluster.Ino]*node{}, kept: map[cluster.Ino]*node{}, removed: map[cluster.Ino]uint32{},
	}
	p.seals = map[cluster.Ino]string{}
	for _, s := range live.Seals() {
		if s.State.Active() {
			p.seals[s.Dir] = s.Path
		}
	}
	if load(present, t.Dir).Ino == 0 {
		return nil, cluster.ENOENT.Errorf("%q was removed", t.Path)
	}
	if err := walk(ctx, present, t.Dir, t.Path, 0, p.sight); err != nil {
		return nil, err
	}
	root := &node{source: t.Source, ino: t.Dir, path: t.Path, tree: quotaTree(live, t.Dir), quotaDir: t.Dir}
	if err := p.pairEntries(ctx, root, 0); err != nil {
		return nil, err
	}
	for _, s := range p.surplus {
		if stays, err := p.dispose(ctx, s, 0); err != nil {
			return nil, err
		} else if stays && s.wanted {
			p.moveAside = append(p.moveAside, s)
		}
	}
	if snapshot.Err() != nil {
		return nil, errDeleted
	}
	result := p.plan // a copy, so that the maps can be freed
	return &result, p.usage.check()
}

func (p *planner) sight(dir cluster.Ino, _ string, e volume.Dirent) {
	if hasState(p.live, e.Ino, isWriter) {
		p.Writing++
	}
	entry, _ := p.snapshot.Lookup(dir, e.Name)
	old := load(p.snapshot.View, e.Ino)
	renamed := old.Ino != 0 && entry.Ino != e.Ino
	if (renamed || old.Nlink > 1 || load(p.present, e.Ino).Nlink > 1) && len(p.seen) <= maxPlanned {
		p.seen[e.Ino] = sighting{dir, p.seen[e.Ino].names + 1}
	}
}

// checkBounds fails if the plan has grown too large, or ctx has ended.
func (p *planner) checkBounds(ctx context.Context, at string, depth int) error {
	switch {
	case depth > maxDepth:
		return errTooDeep(at)
	case max(p.steps(), p.Restored+p.Replaced, uint64(len(p.surplus)), uint64(len(p.seen)), uint64(len(p.linked))) > maxPlanned:
		return errTooLarge
	}
	return ctx.Err()
}

// pairEntries plans the attributes and entries of a directory that has been paired.
func (p *planner) pairEntries(ctx context.Context, dir *node, depth int) error {
	if err := p.checkJunction(dir); err != nil {
		return err
	}
	p.compareAttributes(dir)
	changed := dir.reset || len(dir.names) > 0
	if changed {
		p.dirs = append(p.dirs, dir)
	}
	for e := range entries(p.snapshot.View, dir.source) {
		if err := p.checkBounds(ctx, dir.path, depth); err != nil {
			return err
		}
		current, _ := p.present.Lookup(dir.ino, e.Name)
		pair := p.pairFile
		if e.Type == cluster.TypeDirectory {
			pair = p.pairDir
		}
		n, err := pair(dir, e, current)
		if err == nil && e.Type == cluster.TypeDirectory {
			err = p.pairEntries(ctx, n, depth+1)
		}
		if err != nil {
			return err
		}
		if current.Ino == 0 {
			changed = true
			p.Restored++
		} else if current.Ino != n.ino {
			changed = true
			p.surplus = append(p.surplus, newSurplus(dir.ino, dir.path, current, true))
		}
	}
	for e := range entries(p.present, dir.ino) {
		if err := p.checkBounds(ctx, dir.path, depth); err != nil {
			return err
		}
		if _, ok := p.snapshot.Lookup(dir.source, e.Name); !ok {
			changed = true
			p.surplus = append(p.surplus, newSurplus(dir.ino, dir.path, e, false))
		}
	}
	if changed {
		p.times = append(p.times, dir)
		return p.checkOutsideSeals(dir.ino)
	}
	return nil
}

func newSurplus(dir cluster.Ino, at string, e volume.Dirent, wanted bool) *surplus {
	return &surplus{dir: dir, name: e.Name, path: path.Join(at, e.Name), ino: e.Ino, isDir: e.Type == cluster.TypeDirectory, wanted: wanted}
}

// compareAttributes sets n.reset, and accounts for a new inode or owner.
func (p *planner) compareAttributes(n *node) {
	want, have := load(p.snapshot.View, n.source), load(p.present, n.ino)
	for _, q := range n.childQuotas {
		q.add(p.usage.charge(want), n.ino == 0)
	}
	if n.reset = n.ino == 0 || !want.sameAttributes(have); n.ino == 0 {
		p.usage.replace(n.quotaDir, nil, want)
	} else if n.reset {
		p.Reset++
		p.usage.replace(n.quotaDir, have, want)
	} else if want.Type != cluster.TypeDirectory && want.Nlink > have.Nlink {
		p.usage.replace(n.quotaDir, have, want)
	}
}

// pairDir pairs the subdirectory e of parent. The live entry of that name is current.
func (p *planner) pairDir(parent *node, e, current volume.Dirent) (*node, error) {
	n := &node{source: e.Ino, path: path.Join(parent.path, e.Name), tree: parent.tree, quotaDir: parent.quotaDir, childQuotas: parent.childQuotas}
	switch {
	case current.Ino == e.Ino:
		n.ino = e.Ino
	case below(p.present, e.Ino, p.Dir) && quotaTree(p.live, load(p.present, e.Ino).Parent) == parent.tree:
		n.ino, p.kept[e.Ino] = e.Ino, n // a directory cannot move between quota trees
	case current.Type == cluster.TypeDirectory && !below(p.snapshot.View, current.Ino, p.Source):
		n.ino = current.Ino
	}
	if n.ino == 0 || n.ino != current.Ino {
		n.names = []name{{parent, e.Name}}
	}
	n.quotaDir = cmp.Or(n.ino, n.quotaDir)
	if own := ownQuota(p.live, n.ino); own.Dir != 0 {
		n.tree = n.ino
	} else if limits := ownQuota(p.live, parent.ino).EachChild; len(n.names) > 0 && limits != (volume.Limits{}) {
		n.tree = ^n.source // it will get a quota, and this number is no other tree's
		q := &childQuota{path: n.path, hard: limits.Hard}
		n.childQuotas, p.usage.children = append(slices.Clip(n.childQuotas), q), append(p.usage.children, q)
	}
	return n, nil
}

// pairFile pairs the entry e of dir, which is not a directory.
func (p *planner) pairFile(dir *node, e, current volume.Dirent) (*node, error) {
	n := p.linked[e.Ino]
	if n == nil {
		want := load(p.snapshot.View, e.Ino)
		n = &node{source: e.Ino, path: path.Join(dir.path, e.Name), tree: dir.tree, quotaDir: dir.quotaDir, childQuotas: dir.childQuotas}
		if p.chooseFile(n, want, current); want.Nlink > 1 {
			p.linked[e.Ino] = n
		}
		if p.compareAttributes(n); n.reset {
			p.files = append(p.files, n)
		}
	}
	if n.ino != 0 && n.ino == current.Ino {
		n.named = true
	} else if n.tree != dir.tree {
		return nil, cluster.EXDEV.Errorf("%q and %q are hard links of one file, but are now under different quotas: remove a quota, or roll back the directories separately",
			n.path, path.Join(dir.path, e.Name))
	} else if n.names = append(n.names, name{dir, e.Name}); len(n.names) == 1 && !n.reset {
		p.files = append(p.files, n)
	}
	if n.reset || len(n.names) > 0 {
		return n, cmp.Or(p.checkOutsideSeals(dir.ino), p.checkUnsealed(n.ino, n.path))
	}
	return n, nil
}

// chooseFile sets n.ino to the live file that can stand for want, if there is one.
func (p *planner) chooseFile(n *node, want *version, current volume.Dirent) {
	usable := func(ino cluster.Ino) bool {
		have := load(p.present, ino)
		onlyHere := have.Nlink == 1 || p.seen[ino].names == have.Nlink
		return p.kept[ino] == nil && want.sameContents(have) && (onlyHere || want.sameAttributes(have))
	}
	seen, inTree := p.seen[want.Ino]
	switch {
	case current.Ino == want.Ino && usable(want.Ino):
		n.ino = want.Ino
	case inTree && quotaTree(p.live, seen.dir) == n.tree && usable(want.Ino):
		n.ino = want.Ino
	case current.Ino != 0 && load(p.snapshot.View, current.Ino).Ino == 0 && usable(current.Ino):
		n.ino = current.Ino
	}
	if _, ok := p.seen[n.ino]; ok {
		p.kept[n.ino] = n
	}
}

// checkOutsideSeals refuses to change a directory in a sealed tree, even if the seal has yet to mark it.
func (p *planner) checkOutsideSeals(dir cluster.Ino) error {
	for depth := 0; len(p.seals) > 0 && dir != 0 && dir != p.Dir && depth <= maxDepth; depth++ {
		if sealed, ok := p.seals[dir]; ok {
			return errSealed(sealed)
		}
		dir = load(p.present, dir).Parent
	}
	return nil
}

func errSealed(dataset string) error {
	return cluster.EROFS.Errorf("the rollback would change the sealed dataset %q: run `hawser dataset unseal` first, or roll back another directory", dataset)
}

// checkUnsealed refuses to change a file that has another name in a sealed tree.
func (p *planner) checkUnsealed(ino cluster.Ino, at string) error {
	if p.live.UnderSeal(ino) {
		return cluster.EROFS.Errorf("%q is a hard link to a file in a sealed dataset: run `hawser dataset unseal` first", at)
	}
	return nil
}

// dispose plans the removal of s and of everything in it, except for what moves elsewhere.
// It reports whether s has to stay until those moves.
func (p *planner) dispose(ctx context.Context, s *surplus, depth int) (stays bool, _ error) {
	if sealed, ok := p.seals[s.ino]; ok {
		return false, errSealed(sealed)
	}
	if err := cmp.Or(p.checkBounds(ctx, s.path, depth), p.checkUnsealed(s.ino, s.path)); err != nil {
		return false, err
	}
	if s.isDir && p.live.ContainsJunction(s.ino) {
		return false, p.disposeAround(ctx, s, depth)
	}
	if s.wanted {
		p.Replaced++
	}
	n := p.kept[s.ino]
	if n != nil && !n.named && n.from == nil {
		n.from = s
		return true, nil
	}
	if !s.wanted {
		p.Removed++
	}
	if len(p.Losses) < maxLosses {
		p.Losses = append(p.Losses, s.path)
	}
	have := load(p.present, s.ino)
	if !s.isDir && have.Nlink > 1 {
		p.removed[s.ino]++
	}
	if s.isDir || have.Nlink == 1 || p.removed[s.ino] == have.Nlink {
		p.usage.replace(s.ino, have, nil)
	}
	if !s.isDir {
		p.removeFiles = append(p.removeFiles, s)
		return false, nil
	}
	for e := range entries(p.present, s.ino) {
		childStays, err := p.dispose(ctx, newSurplus(s.ino, s.path, e, false), depth+1)
		if err != nil {
			return false, err
		}
		stays = stays || childStays
	}
	if stays {
		p.removeLast = append(p.removeLast, s)
	} else {
		p.removeDirs = append(p.removeDirs, s)
	}
	return stays, nil
}
