package jobs

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/adapter"
)

const (
	rescueParallel = 8 // blobs at a time
	// rescueRest is how many times its own duration must pass after a search that decided nothing.
	rescueRest = 4
	// lostRest replaces rescueRest while every stranded blob is lost.
	lostRest = 100
)

// rescueBackoff spaces the searches while nothing changes. Each reads the damaged copies again.
var rescueBackoff = wait.Backoff{First: time.Second, Max: 10 * time.Minute}

// ledger returns the records of a volume's stranded blobs.
func (cfg *Config) ledger(v *member.Volume) repair.Ledger {
	return adapter.Ledger{
		Group: v.Info.ID, View: v.View, Reader: cfg.Data.Placement,
		Look: func() ([]repair.Store, bool) {
			views, ok := cfg.Member.StoreViews(cfg.Tuning().LostAfter)
			return cfg.Data.Space.RepairStores(views), ok
		},
		Commit: func(ctx context.Context, c fsm.Body) error {
			ctx, cancel := context.WithTimeout(ctx, putTimeout)
			defer cancel()
			return v.Commit(ctx, c)
		},
	}
}

// A rescuer searches for a volume's stranded blobs whenever the result may have changed.
type rescuer struct {
	cfg    *Config
	v      *member.Volume
	ledger repair.Ledger
	// changed is notified when a blob is stranded or a replica set changes.
	changed wait.Signal

	disks   map[cluster.StoreID]diskState
	repeats int // searches since the last change
	// The remaining fields describe the last search.
	ended   time.Time
	wasted  time.Duration // its duration, if it decided nothing
	failure error
}

// A diskState is what a search needs to know of a store.
type diskState struct {
	up, readable, givenUp, full bool
}

// runRescue looks after a volume's stranded blobs while this node leads it, until ctx ends.
func (cfg *Config) runRescue(ctx context.Context, v *member.Volume) {
	r := &rescuer{cfg: cfg, v: v, ledger: cfg.ledger(v), changed: wait.NewSignal(), disks: map[cluster.StoreID]diskState{}}
	wake := wait.NewSignal()
	defer wakeOn[volume.EventStranded](v, wake)()
	defer wakeOn[volume.EventStranded](v, r.changed)()
	defer wakeOn[volume.EventReplicaSets](v, r.changed)()
	cfg.runOn(ctx, v, runner.Job{
		Name: "search for lost data", Leads: v.Group.IsLeader, Every: time.Second, Immediate: true, Quiet: true, Wake: wake,
		Step: r.step, Pause: r.pause, Recheck: r.pause,
	})
}

func (r *rescuer) idle() bool { return len(r.ledger.Stranded(0, 1)) == 0 }

func (r *rescuer) pause() time.Duration {
	if r.idle() {
		return runner.Never
	}
	return time.Second
}

// isDue reports whether a search should begin. Each search lists all stores, so only a change of
// the blobs' own former members cuts the rest after it short.
func (r *rescuer) isDue() bool {
	former, undecided := map[cluster.StoreID]bool{}, false
	for _, t := range r.v.View().StrandedTallies() {
		undecided = undecided || !t.Lost
		for _, id := range t.Members {
			former[id] = true
		}
	}
	for _, s := range r.ledger.Disks() {
		state := diskState{up: s.Up, readable: s.Readable, givenUp: s.GivenUp, full: s.Full}
		if state == r.disks[s.ID] {
			continue
		}
		r.disks[s.ID], r.repeats = state, 0
		if former[s.ID] {
			r.wasted = 0
		}
	}
	rest := lostRest * r.wasted
	if undecided {
		rest = rescueRest * r.wasted
		select {
		case <-r.changed:
			r.repeats = 0
		default:
		}
	}
	if r.repeats > 0 {
		rest = max(rest, rescueBackoff.Delay(r.repeats-1))
	}
	return time.Since(r.ended) >= rest
}

func (r *rescuer) step(ctx context.Context) error {
	if r.idle() {
		return nil
	}
	if !r.isDue() {
		return r.failure
	}
	data, began := r.cfg.Data, time.Now()
	stores := adapter.RepairStores{Blobs: data.Blobs, Group: r.v.Info.ID, Up: data.Up, Readable: data.Readable}
	rescued, lost, err := repair.Rescue(ctx, r.ledger, stores, rescueParallel)
	r.ended, r.wasted, r.failure = time.Now(), 0, err
	r.repeats++
	if rescued+lost == 0 {
		r.wasted = r.ended.Sub(began)
	}
	if lost > 0 {
		r.cfg.Logger.Error("data is lost; run hawser check --lost", event.Repair.Attr(), "volume", r.v.Name(), "blobs", lost)
	}
	if rescued > 0 {
		r.cfg.Logger.Info("found and restored data that had no intact copy", event.Repair.Attr(), "volume", r.v.Name(), "blobs", rescued)
	}
	return err
}
