package lifecycle

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

const (
	// binsPerTrash is how many bins a rule opens within its time in the trash. A bin is freed as a
	// whole, so more of them free the space sooner, and take more places in the trash.
	binsPerTrash = 8
	// pausePoll is how often a paused rule checks whether the cluster's pause has ended.
	pausePoll = time.Minute
)

// Safety returns the rule's settings of the safety net.
func (r *Rule) Safety() safety.Settings { return safety.Settings{Trash: r.Trash, Brake: r.Brake} }

// Key returns the key of the rule's job. Its name is the rule's path and pattern.
func (s *Spec) Key() volume.JobKey { return s.key() }

// StartPass lets a rule notice a change of its guard. That cancels a deletion that is not yet confirmed.
func StartPass(ctx context.Context, v Volume, rule volume.JobKey) error {
	_, err := update(ctx, v, rule, func(r *Record) error {
		if r.Match == "" {
			return cluster.ENOENT.Errorf("the rule was removed at the same time")
		}
		return nil
	})
	return err
}

// trash returns how long the pass's deletions can be undone.
func (p *pass) trash() time.Duration {
	if p.Trash > 0 || p.NoTrash {
		return p.Trash
	}
	return p.DefaultTrash.Truncate(time.Second)
}

// openNet returns the pass's way to the safety net.
func (p *pass) openNet() *safety.Pass {
	net := &safety.Pass{
		Net: p.Net, Settings: p.Safety(), Cause: volume.CauseLifecycle, Fence: p.run.Job().SpecFence(),
		Title: p.key().Name, Root: p.view.DirAt(p.Base()), Path: p.Base(),
	}
	if p.Purges() {
		net.Cause = volume.CausePurge
	}
	net.Trash, net.TrashOptional = p.trash(), p.Trash == 0
	if net.Trash > 0 {
		net.Batch = uint64(p.Now().UnixNano() / int64(net.Trash/binsPerTrash))
	}
	return net
}

// noteWait records that the brake or a pause holds back the pass's deletions. It returns any other error.
func (p *pass) noteWait(err error) error {
	if safety.Waits(err) {
		p.waiting = err
		return nil
	}
	return err
}

// admitUnits asks the safety net whether the pass may delete the units that are due.
func (p *pass) admitUnits(ctx context.Context, units []*unit) error {
	share := safety.Share{Total: uint64(len(units))}
	for _, u := range units {
		if u.due() {
			share.Doomed++
		}
	}
	if share.Doomed == 0 {
		return nil
	}
	return p.noteWait(p.net.Admit(ctx, share))
}

// endDeletions arms the brake again, unless the pass has yet to make its deletions.
func (p *pass) endDeletions(ctx context.Context) error {
	if p.waiting != nil || p.fatal != nil || p.Deleting != nil || ctx.Err() != nil {
		return nil
	}
	return p.net.End(ctx)
}
