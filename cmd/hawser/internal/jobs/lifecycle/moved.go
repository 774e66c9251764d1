package lifecycle

import (
	"slices"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A reach says which part of a tree a rule covers: none, all, or for a positive value, only what
// is at least that many levels below the tree's root.
type reach int

const (
	reachesNone reach = -1
	reachesAll  reach = 0
)

// reachOf returns how much of a tree at a path the rule covers. The tree may be, contain or lie
// below the rule's directory.
func (s *Spec) reachOf(tree string) reach {
	patterns, names := components(s.Dir), components(tree)
	n := min(len(patterns), len(names))
	switch {
	case !slices.EqualFunc(patterns[:n], names[:n], s.scope().matchesComponent):
		return reachesNone
	case s.Purges():
		return reach(len(patterns) - n)
	case len(names) <= len(patterns):
		return reach(len(patterns) - n + 1)
	case matchName(s.Match, names[n]):
		return reachesAll
	}
	return reachesNone
}

// judgesAnew reports whether a move takes the entries of a lifecycle rule, or a part of one, to another
// path. An entry there has other neighbors, and is not recognized as one that has come back.
func (s *Spec) judgesAnew(from, to string) bool {
	entryOf := func(tree string) []string {
		names := components(tree)
		return names[:min(len(names), len(components(s.Dir))+1)]
	}
	return !s.Purges() && !slices.Equal(entryOf(from), entryOf(to))
}

// ThreatToMoved returns a rule that could delete parts of a tree because of a move between two
// paths: one that the tree comes under, a lifecycle rule that judges it again, or a purge rule from
// which another rule no longer shields it.
func ThreatToMoved(v volume.View, from, to string) (Spec, bool) {
	rules := All(v)
	for _, r := range rules {
		if !r.Deletes() || r.reachOf(to) == reachesNone {
			continue
		}
		shielded := func(other Record) bool {
			return other.scope().mayClaim(r.scope()) && other.reachOf(from) != reachesNone && other.reachOf(from) != other.reachOf(to)
		}
		if r.reachOf(from) != r.reachOf(to) || r.judgesAnew(from, to) || slices.ContainsFunc(rules, shielded) {
			return r.Spec, true
		}
	}
	return Spec{}, false
}
