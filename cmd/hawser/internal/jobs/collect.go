package jobs

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/runner"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// Collectors runs garbage collection for the volumes that this node leads.
type Collectors struct {
	cfg *Config
	of  sync.Map // cluster.VolumeID -> *collect.Collector
}

func (cs *Collectors) run(ctx context.Context, v *member.Volume) {
	cfg := cs.cfg
	c := collect.New(collect.Config{
		Group: v.Info.ID, Volume: CollectVolume(v), Stores: cfg.Data, Delay: max(cfg.FreeDelay, time.Nanosecond), Logger: cfg.Logger,
	})
	cs.of.Store(v.Info.ID, c)
	defer cs.of.Delete(v.Info.ID)
	defer cfg.Data.Forget(v.Info.ID)
	var s *collect.Schedule
	cfg.runOn(ctx, v, runner.Job{
		Name: "garbage collection", Leads: v.Group.IsLeader, Every: 5 * time.Second,
		Begin:    func() { s = c.Schedule(collect.Pace{}) },
		Step:     func(ctx context.Context) error { return s.Step(ctx) },
		Pause:    func() time.Duration { return s.Pause() },
		Progress: func() string { return fmt.Sprintf("%d blobs deleted", c.Counters().Garbage) },
	})
}

// Counters returns the counters of a volume's collector, if the volume is open.
func (cs *Collectors) Counters(id cluster.VolumeID) (collect.Counters, bool) {
	c, ok := cs.of.Load(id)
	if !ok {
		return collect.Counters{}, false
	}
	return c.(*collect.Collector).Counters(), true
}

// CollectVolume adapts a volume for the garbage collector.
func CollectVolume(v *member.Volume) collect.Volume { return collectVolume{v, v.View} }

type collectVolume struct {
	*member.Volume
	adapter.CollectView
}

func (v collectVolume) Applied() uint64 { return v.Group.Applied() }
