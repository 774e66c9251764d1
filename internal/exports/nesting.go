package exports

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// NestingNotice warns if a client of e may have more rights in an enclosing export, and
// otherwise returns "". Such a client can rename e's directory, and has the wider
// rights on files that also have a name outside it.
func (t *Table) NestingNotice(e Export) string {
	if e.Dir.Ino == cluster.RootIno { // every handle names its volume
		return ""
	}
	for _, outer := range t.Exports {
		if !t.encloses(&outer, &e) {
			continue
		}
		for i := range e.Rules {
			if wider := outer.widerThan(&e.Rules[i]); wider != nil {
				return fmt.Sprintf("%s is not fully enforced for clients that also match %s %s: they can rename this directory, "+
					"and files that are linked or were opened through that export can keep its rights; remove the overlap or use a separate volume",
					e.Rules[i], QuotePath(outer.Path), wider)
			}
		}
	}
	return ""
}

// encloses reports whether the clients of outer can reach the directory of another export, e.
func (t *Table) encloses(outer, e *Export) bool {
	above := t.Junctions.Above(e.Dir.Volume)
	// With junctions, the two paths can start at different volumes.
	rest, ok := strings.CutPrefix(e.Path, strings.TrimSuffix(outer.Path, "/"))
	whole := outer.Dir.Volume == e.Dir.Volume && outer.Dir.Ino == cluster.RootIno
	around := ok && strings.HasPrefix(rest, "/") || len(above) > 0 && whole || slices.Contains(above, outer.Dir)
	return around && t.reaches(outer, e.Dir.Volume)
}

// widerThan returns a rule of e that may grant a client of inner more than inner does, or nil.
func (e *Export) widerThan(inner *Rule) *Rule {
	for i := range e.Rules {
		r := &e.Rules[i]
		if r.MayGrantMore(inner) || r.mayShareClients(inner) && !r.Options.limitsWithin(&inner.Options) {
			return r
		}
	}
	return nil
}

// MayGrantMore reports whether r may give a client of other some access that other does not.
// It ignores limits on the rate of requests.
func (r *Rule) MayGrantMore(other *Rule) bool {
	return r.mayShareClients(other) && !r.Options.within(&other.Options)
}

// Precedes reports whether r applies to a client that matches both rules in one export, whatever their order.
func (r *Rule) Precedes(other *Rule) bool { return r.rank() < other.rank() }

// mayShareClients is false only for disjoint networks. A name can resolve to any address.
func (r *Rule) mayShareClients(other *Rule) bool {
	return !r.network.IsValid() || !other.network.IsValid() || r.network.Overlaps(other.network)
}

// limitsWithin reports whether o limits every client and user at least as tightly as other.
func (o *Options) limitsWithin(other *Options) bool {
	if !o.Limits.within(other.Limits) || !o.UserLimits.within(other.UserLimits) {
		return false
	}
	if other.LimitedUsers == nil {
		return other.UserLimits == (Limits{}) || o.LimitedUsers == nil
	}
	return !slices.ContainsFunc(other.LimitedUsers, func(uid uint32) bool { return !o.limitsUser(uid) })
}

// within reports whether l is at least as tight as other.
func (l Limits) within(other Limits) bool {
	tight := func(a, b uint64) bool { return b == 0 || a != 0 && a <= b }
	return tight(l.Bandwidth, other.Bandwidth) && tight(l.Operations, other.Operations)
}
