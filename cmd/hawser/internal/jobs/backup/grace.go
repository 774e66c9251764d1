package backup

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// A grace keeps an earlier retention in force after a change that nobody confirmed.
type grace struct {
	Retention
	Until time.Time `json:"until"`
}

// union returns a retention that keeps every backup that r or other keeps.
func (r Retention) union(other Retention) Retention {
	if r == (Retention{}) || other == (Retention{}) {
		return Retention{}
	}
	return Retention{Keep: max(r.Keep, other.Keep), Within: max(r.Within, other.Within), Periods: r.Periods.Max(other.Periods)}
}

// KeepsFewer reports whether r can delete a backup that old keeps.
func (r Retention) KeepsFewer(old Retention) bool { return r.union(old) != r }

// Displaces returns how many of the listed backups r deletes after one more backup at the time now,
// or 0 if old deletes all of those too. The list begins with the oldest.
func (r Retention) Displaces(old Retention, list []Backup, now time.Time) (deleted int) {
	list = append(slices.Clone(list), Backup{Time: now})
	before, anyMore := old.keeps(list, now), false
	for i, kept := range r.keeps(list, now) {
		if !kept {
			deleted++
			anyMore = anyMore || before[i]
		}
	}
	if !anyMore {
		return 0
	}
	return deleted
}

// keeps reports which backups r keeps, if the newest is complete and was taken now.
func (r Retention) keeps(list []Backup, now time.Time) []bool {
	kept, recent := r.byPeriod(list, now), r == (Retention{})
	for i, b := range list {
		recent = recent || len(list)-i <= int(max(r.Keep, 1)) || r.Within > 0 && now.Sub(b.Time) <= r.Within
		kept[i] = kept[i] || recent
	}
	return kept
}

// retentionAt returns the retention that a backup job applies at a time.
func (s *Spec) retentionAt(now time.Time) Retention {
	if now.Before(s.Grace.Until) {
		return s.Retention.union(s.Grace.Retention)
	}
	return s.Retention
}

// CreateWithGrace is like Create, but if the change of retention would delete existing
// backups, the earlier retention also stays in force for durable.GracePeriod.
func (s Stores) CreateWithGrace(ctx context.Context, v Volume, l Location, when Trigger, change func(*Options)) (Status, error) {
	return s.configure(ctx, v, "", l, when, requestedKey(change), changeWithGrace(ctx, v, change))
}

// changeWithGrace returns the change of a spec that CreateWithGrace makes.
func changeWithGrace(ctx context.Context, v Volume, change func(*Options)) func(*Repository, *Spec) error {
	return func(r *Repository, spec *Spec) error {
		now := timeOf(v.Now())
		old, inForce := spec.Retention, spec.retentionAt(timeOf(v.ConfirmedTime()))
		if change(&spec.Options); !spec.KeepsFewer(old) {
			return nil
		}
		list, _, err := r.List(ctx, math.MaxInt)
		if err != nil {
			return err
		}
		if spec.Displaces(old, list, now) > 0 {
			spec.Grace = grace{inForce, now.Add(durable.GracePeriod)}
		}
		return nil
	}
}
