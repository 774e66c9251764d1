package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/exports"
)

// An access says which clients can use which directories, before or after a plan.
type access struct {
	junctions junctionMap
	rules     map[string][]exports.Rule // by resolved path, in the order in which they apply
	exported  map[string]bool           // the volumes that have an export of their own
	inherits  map[string]bool           // by volume, for those in junctions
}

func newAccess(junctions junctionMap, list []api.Export) *access {
	a := &access{junctions, map[string][]exports.Rule{}, map[string]bool{}, map[string]bool{}}
	for _, e := range list {
		dir := junctions.resolve(e.Exact())
		entry, _ := exports.ParseEntry(e.Exact(), e.Clients) // the file or the server has checked it
		a.rules[dir], a.exported[volumeOf(dir)] = exports.InOrder(entry.Rules), true
	}
	return a
}

// rulesAt returns the rules for a directory, in the order in which they apply.
func (a *access) rulesAt(dir string) (rules []exports.Rule) {
	for dir = a.junctions.resolve(dir); dir != "/"; {
		rules = append(rules, a.rules[dir]...)
		volume := volumeOf(dir)
		switch inherits, placed := a.inherits[volume]; {
		case dir != "/"+volume || !placed:
			dir = path.Dir(dir)
		case inherits:
			dir = a.junctions.placeOf(volume)
		default:
			return rules
		}
	}
	return append(rules, a.rules["/"]...)
}

// planAccess follows the sections for junctions and exports. It plans which junctions inherit, and
// marks the changes that give clients more access to existing files.
func (p *planner) planAccess(ctx context.Context) error {
	if len(p.errs) > 0 || p.exports == nil && !p.addsJunctions && len(p.inherit) == 0 {
		return nil
	}
	old, err := declaredExports(ctx, p.client.Exports)
	if err != nil {
		return err
	}
	// The junctions are added before the exports change.
	before, between := newAccess(junctionsOf(p.placed), old), newAccess(p.junctions, old)
	after := newAccess(p.junctions, old)
	if p.exports != nil {
		after = newAccess(p.junctions, p.exports)
	}
	for _, j := range p.placed {
		before.inherits[j.Volume] = j.Inherits
	}
	for _, dir := range slices.Sorted(maps.Keys(p.junctions)) {
		if err := p.planInheritance(ctx, dir, before, between, after); err != nil {
			return err
		}
	}
	for _, next := range []*access{between, after} {
		i := slices.IndexFunc(p.Changes, func(c *Change) bool { return c.Kind == exportKind && next == after })
		if i < 0 {
			i = slices.IndexFunc(p.Changes, func(c *Change) bool { return c.Kind == junctionKind })
		}
		if i < 0 || p.restoring {
			continue
		}
		risk, err := p.accessRisk(ctx, before, next)
		if err != nil {
			return err
		}
		p.Changes[i].Risk = cmp.Or(p.Changes[i].Risk, risk)
	}
	return nil
}

// planInheritance decides whether the junction on dir inherits, once it is added and in the end.
func (p *planner) planInheritance(ctx context.Context, dir string, before, between, after *access) error {
	volume := p.junctions[dir]
	was, existed := before.inherits[volume]
	if !existed {
		was = !before.exported[volume]
	}
	inherits, stated := p.inherit[volume]
	if !stated { // the first export of a volume ends its inheritance
		inherits = was && (before.exported[volume] || !after.exported[volume])
	}
	between.inherits[volume], after.inherits[volume] = was, inherits
	if inherits == was || !existed && !stated {
		return nil
	}
	used, err := p.hasFiles(ctx, "/"+volume)
	req := api.ExportRequest{Action: api.ExportAdd, Exports: []api.Export{}, Inherit: map[string]bool{volume: inherits}}
	p.add(Change{
		Action: Update, Kind: junctionKind, Name: display(dir), From: fmt.Sprint("inherit=", was), To: fmt.Sprint("inherit=", inherits),
		omits: used && !stated, run: func(ctx context.Context) error { return sendExports(ctx, p, req) },
	})
	return err
}

// accessRisk names a directory with files to which next gives some client more access than before, or returns "".
func (p *planner) accessRisk(ctx context.Context, before, next *access) (string, error) {
	volumes, err := liveVolumes(ctx, p.client)
	if err != nil {
		return "", err
	}
	dirs := slices.Concat(slices.Collect(maps.Keys(before.rules)), slices.Collect(maps.Keys(next.rules)))
	for _, volume := range volumes {
		dirs = append(dirs, "/"+volume)
	}
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		wider := exports.Wider(next.rulesAt(dir), before.rulesAt(dir))
		if len(wider) == 0 || dir == "/" {
			continue
		}
		if used, err := p.hasFiles(ctx, dir); used || err != nil {
			return fmt.Sprintf("these clients get more access to the files in %s: %s", display(dir), strings.Join(exports.Texts(wider), " ")), err
		}
	}
	return "", nil
}

// hasFiles reports whether there is a directory with entries at a path.
func (p *planner) hasFiles(ctx context.Context, dir string) (bool, error) {
	root, err := p.client.ExportRoot(ctx, dir)
	if errors.Is(err, cluster.ENOENT) || errors.Is(err, cluster.ENOTDIR) {
		return false, nil
	}
	return !root.Empty, err
}
