package lifecycle

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/event"
)

// Release 0.5 skipped large units, and some files of a purge rule. A rule that it stored has no Consented
// time, so the deletions that its administrator may not expect get a grace period.

// postponeLarge gives a grace period to the deletions that the rule would not make if it still skipped large units.
func (p *pass) postponeLarge(d *directory, units []*unit) {
	if !p.Deletes() || !slices.ContainsFunc(units, func(u *unit) bool { return u.large() && !u.Skip }) {
		return
	}
	expired := p.expiredWithout(&p.Rule, d, units, (*unit).large)
	for _, u := range units {
		if u.Delete && !expired[u] {
			u.waitUntil(p.widen())
		}
	}
}

// widen notes that the rule is about to delete something that release 0.5 skipped. It returns
// until when that must wait, or the zero time.
func (p *pass) widen() time.Time {
	if p.Consented != 0 {
		return time.Time{}
	}
	if p.Widened.IsZero() {
		p.Widened = p.Now().UTC()
		if p.run != nil {
			p.Logger.Warn("a rule now reaches entries that earlier releases skipped, and deletes them in an hour: see `hawser lifecycle show`",
				event.Lifecycle.Attr(), "path", p.path(p.Dir), "match", p.Match)
		}
	}
	until := p.Widened.Add(durable.GracePeriod)
	if !until.After(timeOf(p.now)) {
		return time.Time{}
	}
	return until
}
