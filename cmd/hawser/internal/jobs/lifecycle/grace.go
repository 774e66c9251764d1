package lifecycle

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// maxGraces keeps a Spec below volume.MaxJobData, even if JSON escapes every byte.
const maxGraces = 2

// A grace postpones the deletions that an unconfirmed change causes. For
// durable.GracePeriod, the entries that existed at the change are deleted only if they
// would have been deleted without it and the changes that followed it.
type grace struct {
	Since time.Time `json:"since"`
	// Dataset is the root of the tree, if the change was a Lift.
	Dataset cluster.Ino `json:"dataset,omitempty"`
	// One of these is set, or none if all deletions wait.
	Rule     *Rule         `json:"rule,omitempty"`     // before the change
	Removed  *scope        `json:"removed,omitempty"`  // of another rule, whose entries this one skipped
	Unsealed []cluster.Ino `json:"unsealed,omitempty"` // the roots of the units that the Lift exposed
}

func (g *grace) until() time.Time { return g.Since.Add(durable.GracePeriod) }

// endsWithSet reports whether a confirmed change of the rule ends a grace. It does unless the
// grace is known to be that of a Lift, or of another rule's removal.
func endsWithSet(g grace) bool { return g.Dataset == 0 && g.Removed == nil }

// mayDeleteMore reports whether r can delete an entry that old keeps, or copies first.
func (r *Rule) mayDeleteMore(old Rule) bool {
	return r.Deletes() && (!old.Deletes() || r.Keep < old.Keep || r.DeleteAfter < old.DeleteAfter ||
		r.PurgeAfter < old.PurgeAfter || r.Purges() != old.Purges() || r.ByName != old.ByName ||
		r.AnySize != old.AnySize || r.Marker != old.Marker || !r.Purges() && r.settle() != old.settle() || r.dropsCopy(old))
}

func (r *Rule) dropsCopy(old Rule) bool { return old.CopyTo != "" && r.CopyTo == "" }

// addGrace appends g, and drops the graces that had ended by then.
func (s *Spec) addGrace(g grace) {
	s.Graces = slices.DeleteFunc(slices.Clone(s.Graces), func(old grace) bool { return !old.until().After(g.Since) })
	if len(s.Graces) == maxGraces {
		s.Graces, g = nil, grace{Since: g.Since}
	}
	s.Graces = append(s.Graces, g)
}

// replaceWithGrace is like replace, but postpones the deletions that the change causes.
func (r *Record) replaceWithGrace(spec Spec, now time.Time) {
	old := r.Rule
	spec.Graces, spec.Consented = r.Graces, r.Consented
	if spec.mayDeleteMore(old) {
		spec.addGrace(grace{Since: now.UTC(), Rule: &old})
	}
	r.replace(spec)
}

// SetWithGrace is like Set, but the deletions that a new or changed rule causes
// wait for durable.GracePeriod.
func SetWithGrace(ctx context.Context, v Volume, spec Spec, now time.Time) error {
	return set(ctx, v, spec, func(r *Record) { r.replaceWithGrace(spec, now) })
}

// RemoveWithGrace is like Remove, but other rules wait for durable.GracePeriod before
// they delete the entries that they skipped because of this one.
func RemoveWithGrace(ctx context.Context, v Volume, dir, match string, now time.Time) (Record, error) {
	rules := All(v.View())
	i := slices.IndexFunc(rules, func(r Record) bool { return r.Dir == dir && r.Match == match })
	for _, other := range rules {
		if i < 0 || !other.Deletes() || !rules[i].scope().mayClaim(other.scope()) {
			continue
		}
		g := grace{Since: now.UTC(), Removed: new(rules[i].scope())}
		if err := changeGraces(ctx, v, other.key(), func(s *Spec) { s.addGrace(g) }); err != nil {
			return Record{}, err
		}
	}
	return Remove(ctx, v, dir, match)
}

// changeGraces changes the graces of a rule that must still exist.
func changeGraces(ctx context.Context, v Volume, key volume.JobKey, change func(*Spec)) error {
	_, err := update(ctx, v, key, func(r *Record) error {
		if r.Match == "" {
			return cluster.EAGAIN.Errorf("another rule was removed at the same time: retry")
		}
		change(&r.Spec)
		return nil
	})
	return err
}

// isMarker reports whether a path within a unit is the marker of the rule, or of an earlier version.
func (s *Spec) isMarker(name string) bool {
	return name != "" && (name == s.Marker || slices.ContainsFunc(s.Graces, func(g grace) bool { return g.Rule != nil && name == g.Rule.Marker }))
}

// postpone sets NotBefore for the deletions that a grace holds back.
func (p *pass) postpone(d *directory, units []*unit) {
	for i, g := range p.Graces {
		if p.now >= cluster.Time(g.until().UnixNano()) {
			continue
		}
		expired := p.expiredBefore(p.Graces[i:], d, units)
		for _, u := range units {
			if u.Delete && !expired[u] && u.born <= cluster.Time(g.Since.UnixNano()) {
				u.NotBefore = g.until()
			}
		}
	}
}

// expiredBefore returns the units that could be deleted now without any of some changes, of
// which the oldest is first. Each alone may be enough to expire a unit.
func (p *pass) expiredBefore(changes []grace, d *directory, units []*unit) map[*unit]bool {
	rule := &p.Rule
	for _, g := range slices.Backward(changes) {
		switch {
		case g.Removed != nil || len(g.Unsealed) > 0:
		case g.Rule == nil || p.dropsCopy(*g.Rule):
			return nil
		default:
			rule = g.Rule
		}
	}
	return p.expiredWithout(rule, d, units, func(u *unit) bool {
		return slices.ContainsFunc(changes, func(g grace) bool {
			return slices.Contains(g.Unsealed, u.ref.Ino) || g.Removed != nil && g.Removed.claims(p.scope(), u) != ""
		})
	})
}

// expiredWithout returns the units that a rule could delete now if it skipped some more.
func (p *pass) expiredWithout(rule *Rule, d *directory, units []*unit, skip func(*unit) bool) map[*unit]bool {
	counted := slices.DeleteFunc(slices.Clone(units), func(u *unit) bool {
		return u.busy != "" || rule.unfinished(u, p.now) != "" || skip(u)
	})
	r, expired := ranking{Rule: rule, dir: d, now: p.now}, map[*unit]bool{}
	r.sort(counted)
	for _, u := range counted {
		expired[u], _ = r.retention(u)
	}
	return expired
}
