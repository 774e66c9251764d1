package jobs

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// Collectors runs garbage collection for the volumes that this node leads.
type Collectors struct {
	cfg *Config
	of  active[cluster.VolumeID, collect.Collector]
}

func (cs *Collectors) run(ctx context.Context, v *member.Volume) {
	cfg := cs.cfg
	c := collect.New(collect.Config{
		Group: v.Info.ID, Volume: CollectVolume(v), Stores: guardedStores{cfg.Data, v}, Delay: max(cfg.FreeDelay, time.Nanosecond), Logger: cfg.Logger,
	})
	defer cs.of.add(v.Info.ID, c)()
	cfg.runOn(ctx, v, guardCollection(v, c.Job(v.Group.IsLeader, cfg.Collect)))
}

// Counters returns the counters of a volume's collector, if the volume is open.
func (cs *Collectors) Counters(id cluster.VolumeID) (collect.Counters, bool) {
	if c := cs.of.get(id); c != nil {
		return c.Counters(), true
	}
	return collect.Counters{}, false
}

// CollectVolume adapts a volume for the garbage collector.
func CollectVolume(v *member.Volume) collect.Volume { return collectVolume{v, v.View} }

type collectVolume struct {
	*member.Volume
	adapter.CollectView
}

func (v collectVolume) Applied() uint64 { return v.Group.Applied() }
