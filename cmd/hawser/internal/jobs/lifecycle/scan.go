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
)

const (
	maxUnits = 100_000 // that match one rule
	scanPage = 1024
)

// A unit is a matching entry as a scan saw it.
type unit struct {
	Entry
	ref     volume.UnitRef
	tree    volume.Unit
	changed cluster.Time    // the latest ctime in it
	classes []cluster.Class // of its files
	moveTo  cluster.Class
	owner   uint32
	dirty   bool
	marked  bool
}

// list returns the entries of the directory that the rule covers.
func (p *pass) list(ctx context.Context) (matches []volume.Dirent, _ error) {
	for cookie, eof := uint64(0), false; !eof; {
		n := 0
		eof = p.view.ReadDir(p.dir, cookie, func(e *volume.Dirent) bool {
			if (e.Type == cluster.TypeRegular || e.Type == cluster.TypeDirectory) && p.matches(e.Name) {
				matches = append(matches, *e)
			}
			cookie = e.Cookie
			n++
			return n < scanPage
		})
		if len(matches) > maxUnits {
			return nil, fmt.Errorf("more than %d entries match: use narrower patterns", maxUnits)
		}
		if err := p.Wait(ctx, n); err != nil {
			return nil, err
		}
	}
	return matches, nil
}

// scan returns the units with their actions, newest first.
func (p *pass) scan(ctx context.Context) (units []*unit, _ error) {
	entries, err := p.list(ctx)
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	if err := p.refresh(ctx); err != nil {
		return nil, err
	}
	for _, e := range entries {
		u, err := p.inspect(ctx, e.Name, e.Ino)
		if err != nil {
			return nil, err
		}
		units = append(units, u)
	}
	p.plan(units)
	return units, nil
}

// refresh updates what inspect knows beyond the unit itself.
func (p *pass) refresh(ctx context.Context) (err error) {
	p.now = cluster.Time(p.Now().UnixNano())
	p.dirty, err = p.Dirty(ctx)
	p.rules = All(p.view)
	return err
}

func (p *pass) since(t cluster.Time) time.Duration { return time.Duration(p.now - t) }

// inspect walks a unit and decides whether to skip it.
func (p *pass) inspect(ctx context.Context, name string, ino cluster.Ino) (*unit, error) {
	u := &unit{Entry: Entry{Name: name}, ref: volume.UnitRef{Name: name, Ino: ino}}
	var largest uint64
	u.tree = p.view.Unit(ino, func(path string, a *cluster.Attr) {
		modified := time.Unix(0, int64(min(a.Mtime, a.Ctime)))
		if path == "" {
			u.ref.Mtime, u.Time, u.owner = a.Mtime, modified, a.UID
		}
		u.changed = max(u.changed, a.Ctime)
		if a.Type != cluster.TypeRegular {
			return
		}
		if cmp.Or(cmp.Compare(a.Size, largest), modified.Compare(u.Time)) > 0 {
			largest, u.Time = a.Size, modified
		}
		u.Files++
		u.Bytes += a.Size
		if !slices.Contains(u.classes, a.Class) {
			u.classes = append(u.classes, a.Class)
		}
		u.dirty = u.dirty || p.dirty[a.Ino]
		u.marked = u.marked || path == "/"+p.Marker
	})
	u.ref.Digest = u.tree.Digest
	u.Reason = cmp.Or(p.overlap(name), p.obstacle(u))
	u.Skip = u.Reason != ""
	return u, p.Wait(ctx, u.tree.Inodes)
}

// obstacle returns why a unit is neither touched nor counted, or "".
func (p *pass) obstacle(u *unit) string {
	switch {
	case u.tree.Sealed || p.view.Immutable(p.dir):
		return "sealed or read-only"
	case u.tree.TooLarge:
		return fmt.Sprintf("exceeds %d files and directories, or %d levels", volume.MaxUnitInodes, volume.MaxUnitDepth)
	case u.tree.Open:
		return "open for writing or locked"
	case u.dirty:
		return "has uncommitted writes"
	case p.since(u.changed) < p.settle():
		return "changed in the last " + formatAge(p.settle())
	case p.Marker != "" && !u.marked:
		return "has no " + p.Marker
	case u.Bytes == 0 && p.Keep > 0:
		return "empty"
	}
	return ""
}

// overlap describes another rule that may have to keep or copy a part of an entry.
func (p *pass) overlap(name string) string {
	for i := range p.rules {
		switch r := &p.rules[i]; {
		case r.Dir == p.Dir && r.Match != p.Match && r.matches(name):
			return fmt.Sprintf("also matches the rule for %q", r.Match)
		case strings.HasPrefix(r.Dir+"/", p.Dir+"/"+name+"/"):
			return "contains a directory with its own rule"
		}
	}
	return ""
}

// unchanged reports whether units are still finished, with the contents that the scan saw.
func (p *pass) unchanged(ctx context.Context, refs ...volume.UnitRef) (bool, error) {
	if err := p.refresh(ctx); err != nil {
		return false, err
	}
	for _, ref := range refs {
		if u, err := p.inspect(ctx, ref.Name, ref.Ino); err != nil || u.Skip || u.ref.Digest != ref.Digest {
			return false, err
		}
	}
	return true, nil
}
