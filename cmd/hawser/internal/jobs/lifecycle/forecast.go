package lifecycle

import (
	"path"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
	"github.com/hawserfs/hawser/internal/glob"
)

// A Forecast tells a user what the rules will do to one tree. A nil Forecast has no rules.
type Forecast struct {
	view     volume.View
	tree     string
	rules    []Record // those that reach the tree
	recorded cluster.Time
	arrivals *arrivals
}

// NewForecast returns the forecast for the tree at a path in the volume.
func NewForecast(v volume.View, tree string) *Forecast {
	rules := slices.DeleteFunc(All(v), func(r Record) bool { return r.reachOf(tree) == reachesNone })
	return &Forecast{view: v, tree: tree, rules: rules, recorded: writableSince(v), arrivals: newArrivals(v)}
}

// Any reports whether a rule covers some part of the tree.
func (f *Forecast) Any() bool { return f != nil && len(f.rules) > 0 }

// Purges reports whether a purge rule covers some part of the tree.
func (f *Forecast) Purges() bool {
	return f != nil && slices.ContainsFunc(f.rules, func(r Record) bool { return r.Purges() })
}

// PurgeAfter returns the lowest age at which a rule can purge a file of the tree, or 0.
func (f *Forecast) PurgeAfter() (lowest time.Duration) {
	if f == nil {
		return 0
	}
	for i := range f.rules {
		r := &f.rules[i].Spec
		replaced := slices.ContainsFunc(f.rules, func(o Record) bool {
			return o.Purges() && o.Match == "*" && o.reachOf(f.tree) == reachesAll && f.yields(r, &o.Spec, f.tree+"/any")
		})
		if r.Purges() && !replaced && (lowest == 0 || r.PurgeAfter < lowest) {
			lowest = r.PurgeAfter
		}
	}
	return lowest
}

// yields reports whether the purge rule own leaves the file at a path to another rule.
func (f *Forecast) yields(own, other *Spec, file string) bool {
	return other.scope().mayClaim(own.scope()) && other.covers(own, file)
}

// Due returns the earliest time at which a purge rule can delete a file that a scan of the tree has found.
func (f *Forecast) Due(file *treescan.File) (due time.Time, covered bool) {
	if file.Event != treescan.Entered || file.Type != cluster.TypeRegular || !f.Purges() {
		return due, false
	}
	if s, _ := f.view.SealOf(&file.Attr); s.State.Active() && !s.User.Set {
		return due, false
	}
	name := f.tree + "/" + file.Path()
	since := max(f.recorded, f.arrivals.ofFile(file))
	for i := range f.rules {
		r := &f.rules[i].Spec
		if !r.Purges() || !r.above(name) || !glob.Match(r.Match, path.Base(name)) {
			continue
		}
		if slices.ContainsFunc(f.rules, func(o Record) bool { return f.yields(r, &o.Spec, name) }) {
			continue
		}
		if at := r.dueAt(&file.Attr, since, time.Now()); !covered || at.Before(due) {
			due, covered = at, true
		}
	}
	return due, covered
}
