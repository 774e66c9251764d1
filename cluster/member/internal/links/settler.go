package links

import (
	"maps"
	"time"
)

// healTime is how far apart the links to a returning node may come up: the time that a dial can
// hang, plus the pause before the next one.
const healTime = 5 * time.Second

// A Settler says when to act on a graph. Nodes notice the same event at different moments, and in
// between, a node that stops or starts looks like one with broken links.
type Settler struct {
	settled, last map[Link]bool // the cuts that were last acted on, and last seen
	stable        *Graph        // the last graph, if it was settled
	workable      bool          // the settled graph had a hub
	changed       time.Time     // when last changed
	pending       time.Time     // since when new cuts have waited; zero if none do
}

// Observe reports whether g has been unchanged for quiet. If links have only come up, nothing is
// urgent and it waits longer. A link that keeps flapping delays other changes by three times quiet.
func (s *Settler) Observe(now time.Time, g *Graph, quiet time.Duration) bool {
	if g == s.stable {
		return true
	}
	s.stable = nil
	if !maps.Equal(g.cut, s.last) {
		s.last, s.changed = g.cut, now
	}
	healed := s.workable
	for link := range g.cut {
		healed = healed && s.settled[link]
	}
	switch {
	case g.Intact(), maps.Equal(g.cut, s.settled):
	case healed:
		s.pending = time.Time{}
		if now.Sub(s.changed) < max(quiet, healTime) {
			return false
		}
	default:
		if s.pending.IsZero() {
			s.pending = now
		}
		if now.Sub(s.changed) < quiet && now.Sub(s.pending) < 3*quiet {
			return false
		}
	}
	s.settled, s.workable, s.pending = g.cut, g.hub != "", time.Time{}
	s.stable = g
	return true
}
