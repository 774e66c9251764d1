package jobs

import (
	"context"
	"slices"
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
	// rescueRest is how many times its own duration must pass after a search that rescued nothing.
	rescueRest = 4
)

// rescueBackoff spaces the searches while nothing changes. Each reads the damaged copies again.
var rescueBackoff = wait.Backoff{First: time.Second, Max: 10 * time.Minute}

// ledger returns the records of a volume's stranded blobs.
func (cfg *Config) ledger(v *member.Volume) repair.Ledger {
	return adapter.Ledger{
		Group: v.Info.ID, View: v.View, Level: cfg.Member.Level, Reader: cfg.Data.Placement,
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

	disks         []diskState // before the last search
	repeats       int         // searches since the last change
	earliest, due time.Time   // of the next search
}

// A diskState is what a search needs to know of a store.
type diskState struct {
	id                          cluster.StoreID
	up, readable, givenUp, full bool
}

// runRescue looks after a volume's stranded blobs while this node leads it, until ctx ends.
func (cfg *Config) runRescue(ctx context.Context, v *member.Volume) {
	r := &rescuer{cfg: cfg, v: v, ledger: cfg.ledger(v), changed: wait.NewSignal()}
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

// noteChanges makes the next search due if anything has happened that it depends on.
func (r *rescuer) noteChanges() {
	var disks []diskState
	for _, s := range r.ledger.Disks() {
		disks = append(disks, diskState{id: s.ID, up: s.Up, readable: s.Readable, givenUp: s.GivenUp, full: s.Full})
	}
	select {
	case <-r.changed:
	default:
		if slices.Equal(disks, r.disks) {
			return
		}
	}
	r.disks, r.repeats, r.due = disks, 0, time.Time{}
}

func (r *rescuer) step(ctx context.Context) error {
	if r.idle() {
		return nil
	}
	r.noteChanges()
	began := time.Now()
	if began.Before(r.earliest) || began.Before(r.due) {
		return nil
	}
	data := r.cfg.Data
	stores := adapter.RepairStores{Blobs: data.Blobs, Group: r.v.Info.ID, Up: data.Up, Readable: data.Readable}
	rescued, lost, err := repair.Rescue(ctx, r.ledger, stores, rescueParallel)
	if lost > 0 {
		r.cfg.Logger.Error("data is lost; run hawser check --lost", event.Repair.Attr(), "volume", r.v.Name(), "blobs", lost)
	}
	if rescued > 0 {
		r.cfg.Logger.Info("found and restored data that had no intact copy", event.Repair.Attr(), "volume", r.v.Name(), "blobs", rescued)
	} else {
		r.earliest = time.Now().Add(rescueRest * time.Since(began))
	}
	if err == nil { // the runner retries a failure
		r.due = time.Now().Add(rescueBackoff.Delay(r.repeats))
		r.repeats++
	}
	return err
}
