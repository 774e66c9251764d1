package exports

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// Restricted returns the volumes that inherit no export, not even "/": those whose junction does not inherit.
func (t *Table) Restricted() map[cluster.VolumeID]bool {
	restricted := map[cluster.VolumeID]bool{}
	for i := range t.Exports {
		if id := t.Exports[i].Dir.Volume; t.Junctions.Of(id) != nil {
			restricted[id] = true
		}
	}
	for id, j := range t.Junctions.of {
		if inherits, stated := t.Inherits[j.ID]; inherits {
			delete(restricted, id)
		} else if stated {
			restricted[id] = true
		}
	}
	return restricted
}

// Next returns the next version of t, with other exports. Its junctions inherit as those of t
// do, except that inherit decides for the volumes in it.
func (t *Table) Next(list []Export, inherit map[cluster.VolumeID]bool) *Table {
	next := &Table{Version: t.Version + 1, Exports: list, Junctions: t.Junctions, Inherits: map[uint64]bool{}}
	was, implied := t.Restricted(), next.Restricted()
	for id, j := range t.Junctions.of {
		inherits, stated := inherit[id]
		if !stated {
			inherits = !was[id]
		}
		if inherits == implied[id] {
			next.Inherits[j.ID] = inherits
		}
	}
	return next
}

// Outer returns the directories whose exports a volume inherits, innermost first.
func (t *Table) Outer(volume cluster.VolumeID) []Dir { return t.outer(volume, t.Restricted()) }

func (t *Table) outer(volume cluster.VolumeID, restricted map[cluster.VolumeID]bool) []Dir {
	dirs := t.Junctions.aboveUntil(volume, restricted)
	if len(dirs) > 0 {
		volume = dirs[len(dirs)-1].Volume
	}
	if restricted[volume] {
		return dirs
	}
	return append(dirs, Root)
}

// reaches reports whether an export is in a volume, or the volume inherits it.
func (t *Table) reaches(e *Export, volume cluster.VolumeID) bool {
	return e.Dir.Volume == volume || slices.Contains(t.Outer(volume), e.Dir)
}

// InOrder returns the rules of one export in the order in which they apply.
func InOrder(rules []Rule) []Rule {
	return slices.SortedStableFunc(slices.Values(rules), func(a, b Rule) int { return cmp.Compare(a.rank(), b.rank()) })
}

// Wider returns the rules of next that may give a client some access that old does not. In both
// lists, the first rule that matches a client applies.
func Wider(next, old []Rule) (wider []Rule) {
	for i, r := range next {
		decided := func(r Rule) bool { return slices.ContainsFunc(next[:i], r.coveredBy) }
		last := slices.IndexFunc(old, r.coveredBy) // no client of r gets further
		grantsMore := func(o Rule) bool { return r.MayGrantMore(&o) && !decided(o) }
		if !decided(r) && (last < 0 || slices.ContainsFunc(old[:last+1], grantsMore)) {
			wider = append(wider, r)
		}
	}
	return wider
}

// rootRules returns a function that lists the rules for a volume's root, in the order in which they apply.
func (t *Table) rootRules(restricted map[cluster.VolumeID]bool) func(cluster.VolumeID) []Rule {
	byDir := map[Dir][]Rule{}
	for _, e := range t.Exports {
		byDir[e.Dir] = InOrder(e.Rules)
	}
	return func(volume cluster.VolumeID) []Rule {
		rules := slices.Clone(byDir[rootDir(volume)])
		for _, dir := range t.outer(volume, restricted) {
			rules = append(rules, byDir[dir]...)
		}
		return rules
	}
}

// AccessNotices names the clients that lose, and then those that gain, the volumes that are in a
// junction before or after a change.
func AccessNotices(before, after *Table, pathOf func(cluster.VolumeID) string) []string {
	placed := map[cluster.VolumeID]*Junction{}
	maps.Copy(placed, before.Junctions.of)
	maps.Copy(placed, after.Junctions.of)
	var losses, gains []string
	old, next := before.rootRules(before.Restricted()), after.rootRules(after.Restricted())
	for _, id := range slices.Sorted(maps.Keys(placed)) {
		if lost := clientsOnlyIn(old(id), next(id)); lost != "" {
			losses = append(losses, fmt.Sprintf("these clients lose access to %s, unless another rule admits them: %s", pathOf(id), lost))
		}
		if gained := clientsOnlyIn(next(id), old(id)); gained != "" {
			gains = append(gains, fmt.Sprintf("these clients gain access to %s: %s", pathOf(id), gained))
		}
	}
	return append(losses, gains...)
}

// clientsOnlyIn formats the rules that may match a client that others do not.
func clientsOnlyIn(rules, others []Rule) string {
	rules = slices.DeleteFunc(rules, func(r Rule) bool { return slices.ContainsFunc(others, r.coveredBy) })
	return strings.Join(Texts(rules), " ")
}
