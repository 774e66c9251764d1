package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/parse"
)

const (
	maxUnits = 100_000 // that match one rule
	scanPage = 1024
)

// A unit is a matching entry as a scan saw it. Entry.Name is its path below the rule's base.
type unit struct {
	Entry
	dir       *directory
	ref       volume.UnitRef
	tree      volume.Unit
	born      cluster.Time // when its root was created
	changed   cluster.Time // the latest ctime in it
	arrived   cluster.Time // when it came to its place, or got a file with older data
	movedInto cluster.Time // the latest arrival inside it
	classes   []fileClass
	owner     uint32
	markers   []string // those of the rule, and of its earlier versions, that it contains
	isDir     bool
	dirty     bool
	sealed    bool   // wholly or in part, by a seal that pass.lift does not end
	lifted    bool   // pass.lift ends a protection of it
	dataset   bool   // it contains the root of an unfinished import
	busy      string // why no rule may touch it, whatever its settings

	ranking *ranking
	moveTo  cluster.Class
	copied  bool // the bucket is known to have a verified copy
	deleted bool // by this pass
}

// tooDeep describes a unit that the rule cannot walk.
var tooDeep = fmt.Sprintf("exceeds %d levels", volume.MaxUnitDepth)

// large reports whether no command can walk the unit.
func (u *unit) large() bool { return u.tree.Inodes > volume.MaxUnitInodes }

// omitLargeDigest prepares a reference for a command, and reports whether its unit is large.
func (p *pass) omitLargeDigest(ref *volume.UnitRef) bool {
	if p.large[ref.Ino] {
		ref.Digest = 0
	}
	return p.large[ref.Ino]
}

// list returns the entries of a directory that the rule covers, and reads its links.
func (p *pass) list(ctx context.Context, d *directory) (matches []volume.Dirent, _ error) {
	d.links, d.entries = map[string]cluster.Ino{}, p.view.EntryCount(d.attr.Ino)
	err := p.readDir(ctx, d.attr.Ino, func(e *volume.Dirent) {
		switch {
		case e.Type == cluster.TypeSymlink && len(d.links) <= maxUnits:
			d.links[e.Name] = e.Ino
		case (e.Type == cluster.TypeRegular || e.Type == cluster.TypeDirectory) && len(matches) <= maxUnits && matchName(p.Match, e.Name):
			matches = append(matches, *e)
		}
	})
	if len(d.links) > maxUnits {
		return nil, fmt.Errorf("%q has more than %d symbolic links, so the rule cannot tell which entries they protect", p.path(d.path), maxUnits)
	}
	return matches, cmp.Or(err, p.resolveLinks(ctx, d))
}

// listAll returns the directories of the rule with their matches, except those that would exceed maxUnits.
func (p *pass) listAll(ctx context.Context) ([]*directory, error) {
	dirs, err := p.directories(ctx)
	if err != nil {
		return nil, err
	}
	p.missing = len(dirs) == 0
	listed := p.newRation(maxUnits, "entries")
	for i, d := range dirs {
		dirs[i] = nil // frees the lists of a directory that is skipped
		d.matches, err = p.list(ctx, d)
		switch {
		case len(dirs) > 1 && max(len(d.matches), len(d.links)) > maxUnits:
			p.crowded.add(p.path(d.path), fmt.Sprintf("has more than %d matching entries or symbolic links", maxUnits))
		case err != nil:
			return nil, err
		default:
			listed.add(d, len(d.matches))
		}
	}
	return listed.result()
}

// scan returns the units of each directory with their actions, newest first.
func (p *pass) scan(ctx context.Context) (units []*unit, _ error) {
	dirs, err := p.listAll(ctx)
	if err != nil {
		return nil, err
	}
	for _, d := range dirs {
		if len(units) == 0 && len(d.matches) > 0 {
			if err := p.refresh(ctx); err != nil {
				return nil, err
			}
		}
		for _, e := range d.matches {
			u, err := p.inspect(ctx, d, e.Name, e.Ino)
			if err != nil {
				return nil, err
			}
			units = append(units, u)
		}
		p.plan(d, units[len(units)-len(d.matches):])
	}
	p.planCopies(units)
	return units, nil
}

// refresh updates what inspect knows beyond the unit itself.
func (p *pass) refresh(ctx context.Context) (err error) {
	now := p.judgedAt()
	p.dirty, err = p.Dirty(ctx)
	p.refreshLocal()
	p.now, p.restores = now, recentRestores(p.view)
	p.fatal = cmp.Or(p.fatal, err)
	return err
}

// refreshLocal is the part of refresh that a purge rule needs. It asks no other node.
func (p *pass) refreshLocal() {
	p.now, p.rules, p.imports = p.judgedAt(), All(p.view), unfinishedImports(p.view)
	p.arrivals = newArrivals(p.view)
	if p.lift.unfinished {
		delete(p.imports, p.lift.root)
	}
}

func (p *pass) since(t cluster.Time) time.Duration { return time.Duration(p.now - t) }

// inspect walks a unit and decides whether to skip it.
func (p *pass) inspect(ctx context.Context, d *directory, name string, ino cluster.Ino) (*unit, error) {
	u := &unit{Name: d.rel + name, dir: d, ref: volume.UnitRef{Name: name, Ino: ino}}
	u.lifted = p.lift.mirror || p.lift.unfinished && p.inside(d, map[cluster.Ino]bool{p.lift.root: true})
	if sealed, ok := p.view.SealedAncestor(d.attr.Ino); ok {
		p.noteSeal(u, &sealed)
	}
	var largest uint64
	u.arrived = max(p.arrivals.ofDir(d.attr.Ino), p.arrivals.own(ino))
	u.tree = p.view.WholeUnit(ctx, ino, func(path string, a *cluster.Attr) {
		modified := time.Unix(0, int64(min(a.Mtime, a.Ctime)))
		if path == "" {
			u.ref.Mtime, u.Time, u.owner, u.born = a.Mtime, modified, a.UID, a.Btime
			u.isDir = a.Type == cluster.TypeDirectory
		}
		p.noteSeal(u, a)
		u.changed = max(u.changed, a.Ctime)
		u.movedInto = max(u.movedInto, p.arrivals.own(a.Ino))
		u.dataset = u.dataset || p.imports[a.Ino]
		u.lifted = u.lifted || p.lift.unfinished && a.Ino == p.lift.root
		if a.Type != cluster.TypeRegular {
			return
		}
		if cmp.Or(cmp.Compare(a.Size, largest), modified.Compare(u.Time)) > 0 {
			largest, u.Time = a.Size, modified
		}
		if a.Mtime < a.Btime {
			u.arrived = max(u.arrived, a.Btime)
		}
		u.Files++
		u.Bytes += a.Size
		if class := (fileClass{a.Class, a.Nlink > 1}); !slices.Contains(u.classes, class) {
			u.classes = append(u.classes, class)
		}
		u.dirty = u.dirty || p.dirty[a.Ino]
		if marker := strings.TrimPrefix(path, "/"); p.isMarker(marker) {
			u.markers = append(u.markers, marker)
		}
	})
	u.ref.Digest = u.tree.Digest
	p.large[ino] = u.large()
	u.busy = cmp.Or(p.overlap(u), p.obstacle(u))
	u.Reason = cmp.Or(u.busy, p.unfinished(u, p.now))
	u.Skip = u.Reason != ""
	return u, cmp.Or(ctx.Err(), p.Wait(ctx, u.tree.Inodes))
}

// obstacle returns why a unit is neither touched nor counted, or "".
func (p *pass) obstacle(u *unit) string {
	switch {
	case u.sealed || !u.lifted && p.view.Immutable(u.dir.attr.Ino) && !p.disregards(&u.dir.attr):
		return "sealed or read-only"
	case u.dataset || p.inside(u.dir, p.imports):
		return "belongs to an unfinished import"
	case u.tree.Junction:
		return "is or contains a junction"
	case u.tree.TooLarge:
		return tooDeep
	case u.tree.Open && p.Client != nil:
		return "open for writing or locked by " + p.Client(u.tree.OpenBy)
	case u.tree.Open:
		return "open for writing or locked"
	case u.dirty:
		return "has uncommitted writes"
	}
	return ""
}

// unfinished returns why r does not take a unit for finished at a time, or "".
func (r *Rule) unfinished(u *unit, now cluster.Time) string {
	switch {
	case time.Duration(now-u.changed) < r.settle():
		return "changed in the last " + parse.FormatAge(r.settle())
	case r.Marker != "" && !slices.Contains(u.markers, r.Marker):
		return "has no " + r.Marker
	case u.Bytes == 0 && r.Keep > 0:
		return "empty"
	}
	return ""
}

// overlap describes another rule that may have to keep or copy a part of a unit, and
// records it in the unit's Entry.
func (p *pass) overlap(u *unit) string {
	for i := range p.rules {
		r := &p.rules[i]
		if reason := r.scope().claims(p.scope(), u); reason != "" {
			u.OtherRule = p.path(r.key().Name)
			return reason
		}
	}
	return ""
}

// unchanged reports whether units of a directory are still finished, with the contents that the scan saw.
func (p *pass) unchanged(ctx context.Context, d *directory, refs ...volume.UnitRef) (bool, error) {
	if err := p.refresh(ctx); err != nil {
		return false, err
	}
	for _, ref := range refs {
		if u, err := p.inspect(ctx, d, ref.Name, ref.Ino); err != nil || u.Skip || u.ref.Digest != ref.Digest {
			return false, err
		}
	}
	return true, nil
}
