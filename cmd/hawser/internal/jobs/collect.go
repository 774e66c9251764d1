package jobs

import (
	"context"
	"encoding/json"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// Collectors runs garbage collection for the volumes that this node leads.
type Collectors struct {
	cfg   *Config
	of    active[cluster.VolumeID, collect.Collector]
	rooms active[cluster.VolumeID, repair.Rooms]
}

// leftoverChecks is how many leftover copies of a volume are checked concurrently.
const leftoverChecks = 16

func (cs *Collectors) run(ctx context.Context, v *member.Volume) {
	cfg := cs.cfg
	c := collect.New(collect.Config{
		Group: v.Info.ID, Volume: CollectVolume(v), Stores: guardedStores{cfg.Data, v}, Delay: max(cfg.FreeDelay, time.Nanosecond), Logger: cfg.Logger,
		Inspector: cfg.Data, Parallel: leftoverChecks, Moves: collectMoves{CollectView: v.View, collectors: cs, volume: v},
		Bookmarks: bookmarks{records: v, commit: v.Commit},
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

// Behind returns the stores that have missed deletions of a volume; see collect.Collector.Behind.
func (cs *Collectors) Behind(id cluster.VolumeID) []cluster.StoreID {
	if c := cs.of.get(id); c != nil {
		return c.Behind()
	}
	return nil
}

// CollectVolume adapts a volume for the garbage collector.
func CollectVolume(v *member.Volume) collect.Volume { return collectVolume{v, v.View} }

type collectVolume struct {
	*member.Volume
	adapter.CollectView
}

func (v collectVolume) Applied() uint64 { return v.Group.Applied() }

// newRooms connects the moves of a volume to their targets and to its collector, until forget is called.
func (cs *Collectors) newRooms(id cluster.VolumeID) (rooms *repair.Rooms, forget func()) {
	rooms = &repair.Rooms{
		Targets: adapter.RepairStores{Blobs: cs.cfg.Data.Blobs, Group: id},
		Leftovers: func(set cluster.ReplicaSetID, store cluster.StoreID, replaced bool) {
			if c := cs.of.get(id); c != nil {
				c.Sweep(set, store, replaced)
			}
		},
	}
	return rooms, cs.rooms.add(id, rooms)
}

// collectMoves implements collect.Moves.
type collectMoves struct {
	adapter.CollectView
	collectors *Collectors
	volume     *member.Volume
}

// Abandoned implements collect.Moves.
func (m collectMoves) Abandoned(set cluster.ReplicaSetID, store cluster.StoreID) bool {
	rooms := m.collectors.rooms.get(m.volume.Info.ID)
	return rooms != nil && rooms.Abandoned(set, m.collectors.cfg.Data.Full(store))
}

// Stuck implements collect.Moves.
func (m collectMoves) Stuck(set cluster.ReplicaSetID, members []cluster.StoreID) bool {
	data := m.collectors.cfg.Data
	for _, id := range members {
		if !data.Up(id) && !data.Lost(id) {
			return false
		}
	}
	rooms := m.collectors.rooms.get(m.volume.Info.ID)
	return rooms != nil && rooms.Stalled(set)
}

// Fence implements collect.Moves.
func (m collectMoves) Fence(ctx context.Context, id cluster.ReplicaSetID, epoch uint32) error {
	set, ok := m.volume.View().ReplicaSet(id)
	if !ok || set.Epoch != epoch {
		return nil
	}
	_, err := m.volume.PutSet(ctx, set)
	return err
}

// bookmarkKey names the job record that holds the position of a long search for orphans. It has no handler.
var bookmarkKey = volume.JobKey{Type: "orphan search", Name: "of the disks"}

// bookmarks implements collect.Bookmarks.
type bookmarks struct {
	records durable.Records
	commit  func(context.Context, fsm.Body) error
}

// Load implements collect.Bookmarks.
func (b bookmarks) Load() (mark collect.Bookmark) {
	j, _ := b.records.View().Job(bookmarkKey)
	if json.Unmarshal(j.Cursor, &mark) != nil {
		return collect.Bookmark{}
	}
	return mark
}

// Save implements collect.Bookmarks.
func (b bookmarks) Save(ctx context.Context, mark collect.Bookmark) (err error) {
	j, _ := b.records.View().Job(bookmarkKey)
	if mark == (collect.Bookmark{}) {
		return b.commit(ctx, volume.DeleteJob{JobKey: bookmarkKey, ID: j.ID})
	}
	if j.Cursor, err = json.Marshal(mark); err != nil {
		return err
	}
	_, err = b.records.PutJob(ctx, j)
	return err
}
