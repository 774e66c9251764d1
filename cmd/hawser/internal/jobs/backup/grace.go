package backup

import (
	"context"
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
	return Retention{Keep: max(r.Keep, other.Keep), Within: max(r.Within, other.Within)}
}

// KeepsFewer reports whether r can delete a backup that old keeps.
func (r Retention) KeepsFewer(old Retention) bool { return r.union(old) != r }

// Displaces returns how many of n existing backups r deletes after one more backup.
// age returns the age of the i-th oldest.
func (r Retention) Displaces(n int, age func(i int) time.Duration) int {
	if r == (Retention{}) {
		return 0
	}
	cut := max(0, n+1-int(max(r.Keep, 1)))
	for i := 0; i < cut && r.Within > 0; i++ {
		if age(i) <= r.Within {
			return i
		}
	}
	return cut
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
	return s.configure(ctx, v, l, when, requestedKey(change), changeWithGrace(ctx, v, change))
}

// changeWithGrace returns the change of a spec that CreateWithGrace makes.
func changeWithGrace(ctx context.Context, v Volume, change func(*Options)) func(*Repository, *Spec) error {
	return func(r *Repository, spec *Spec) error {
		now := timeOf(v.Now())
		old, inForce := spec.Retention, spec.retentionAt(timeOf(v.ConfirmedTime()))
		if change(&spec.Options); !spec.KeepsFewer(old) {
			return nil
		}
		ids, err := r.list(ctx, 0)
		if err != nil {
			return err
		}
		age := func(i int) time.Duration {
			m, err := r.manifest(ctx, ids[i])
			if err != nil {
				return 0 // prune deletes nothing while it cannot read this manifest
			}
			return now.Sub(m.Time)
		}
		if spec.Displaces(len(ids), age) > old.Displaces(len(ids), age) {
			spec.Grace = grace{inForce, now.Add(durable.GracePeriod)}
		}
		return nil
	}
}
