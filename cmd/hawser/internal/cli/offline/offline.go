package offline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/check"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/segment"
)

// Check verifies the data directories of stopped nodes. For each volume it copies the state of
// the node with the longest log, and replays that log into the copy. It skips the stores of
// nodes that are not in configs.
func Check(ctx context.Context, configs []conf.Config, req api.CheckRequest, report func(api.CheckEvent)) (sum api.CheckSummary, err error) {
	for _, c := range configs {
		lock, err := disk.LockDir(c.Node.Data)
		if err != nil {
			return sum, fmt.Errorf("node %s: %w", c.Node.Name, err)
		}
		defer lock.Close()
		if err := member.CheckLevel(c.Node.Data); err != nil {
			return sum, err
		}
	}
	scratch := filepath.Join(configs[0].Node.Data, "check.tmp")
	// An earlier check that was killed may have left it behind.
	if err := errors.Join(os.RemoveAll(scratch), os.Mkdir(scratch, 0o700)); err != nil {
		return sum, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	o := &opened{log: slog.New(slog.DiscardHandler), scratch: scratch, stores: map[cluster.StoreID]*segment.Store{}}
	defer func() { err = errors.Join(err, o.close()) }()
	zero, err := o.latest(ctx, configs, cluster.ClusterGroup, registry.New)
	if err != nil {
		return sum, err
	}
	r := registry.View{Reader: zero.Reader()}
	for _, c := range configs {
		for _, dir := range disk.Dirs(c) {
			if disk.Find(o.disks, dir) >= 0 {
				continue
			}
			s, err := disk.Open(c, dir, o.log)
			if errors.Is(err, segment.ErrNoStore) {
				report(api.CheckEvent{Progress: fmt.Sprintf("node %s: there is no data disk in %s: is it mounted?", c.Node.Name, dir)})
				continue
			}
			if err != nil {
				return sum, fmt.Errorf("disk %s: %w", dir, err)
			}
			o.disks = append(o.disks, s)
			if record, ok := r.StoreByUUID(s.UUID()); ok && o.stores[record.ID] == nil {
				o.stores[record.ID] = s.Store
			}
		}
	}
	c := check.New(req, o, report)
	for _, info := range r.Kept() {
		if !slices.ContainsFunc(configs, func(c conf.Config) bool { return r.NodePool(cluster.NodeID(c.Node.Name)) == info.Pool }) {
			report(api.CheckEvent{Progress: fmt.Sprintf("volume %s is NOT CHECKED: pass the configuration file of a node of pool %s", info.Title(), registry.PoolTitle(info.Pool))})
			continue
		}
		m, err := o.latest(ctx, configs, info.ID, volume.New)
		if err != nil {
			return c.Summary(), err
		}
		at := volume.View{Reader: m.Reader()}
		if err := c.Volume(ctx, check.Volume{ID: info.ID, Name: info.Title(), At: at, Fresh: func() (volume.View, error) { return at, nil }}); err != nil {
			return c.Summary(), err
		}
	}
	return c.Summary(), nil
}

// opened holds the resources that a check or an export has open.
type opened struct {
	log      *slog.Logger
	scratch  string
	machines []*fsm.Machine
	disks    []disk.Disk
	stores   map[cluster.StoreID]*segment.Store
}

// latest opens a copy of a group's state, as of the end of the longest log.
func (o *opened) latest(ctx context.Context, configs []conf.Config, id cluster.GroupID, core func() fsm.Core) (*fsm.Machine, error) {
	var dir string
	var kind group.LogStore
	var lastTerm, lastIndex uint64
	for _, c := range configs {
		d := filepath.Join(c.Node.Data, "groups", fmt.Sprint(uint32(id)))
		if _, err := os.Stat(d); err != nil {
			continue
		}
		index, term, err := group.LastLog(d, group.LogStore(c.Raft.Log))
		if err != nil {
			return nil, fmt.Errorf("failed to read the Raft log of group %d in %s: %w", id, d, err)
		}
		if dir == "" || term > lastTerm || term == lastTerm && index > lastIndex {
			dir, kind, lastTerm, lastIndex = d, group.LogStore(c.Raft.Log), term, index
		}
	}
	if dir == "" {
		return nil, fmt.Errorf("group %d not found in any data directory: pass the configuration file of a cluster member with the meta or nfs role", id)
	}
	// Use a copy, because entries that were never committed must not reach the node's own state.
	m, err := o.copyState(filepath.Join(dir, "state"), filepath.Join(o.scratch, fmt.Sprint(uint32(id))), core)
	if err != nil {
		return nil, err
	}
	return m, replay(ctx, m, dir, kind)
}

// replay applies the entries of the log in a group's directory that m lacks.
func replay(ctx context.Context, m *fsm.Machine, dir string, kind group.LogStore) error {
	applied, _ := m.Applied()
	return group.ReadLog(dir, kind, applied+1, func(entries []cluster.Entry) error {
		m.Apply(entries)
		return errors.Join(m.Err(), ctx.Err())
	})
}

// copyState copies the state machine in the directory from to the directory to, and opens the
// copy until o is closed.
func (o *opened) copyState(from, to string, core func() fsm.Core) (*fsm.Machine, error) {
	original, err := fsm.Open(fsm.Options{Dir: from, Core: core(), Logger: o.log})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", from, err)
	}
	_, err = original.Checkpoint(to + ".checkpoint")
	if err = errors.Join(err, original.Close()); err != nil {
		return nil, err
	}
	m, err := fsm.Open(fsm.Options{Dir: to, Core: core(), Logger: o.log, OnUnknown: func(error) {}}) // callers check Err
	if err != nil {
		return nil, err
	}
	if err := m.Restore(to + ".checkpoint"); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	o.machines = append(o.machines, m)
	return m, nil
}

// All implements check.Stores.
func (o *opened) All() []cluster.StoreID { return slices.Collect(maps.Keys(o.stores)) }

// Reachable implements check.Stores.
func (o *opened) Reachable(id cluster.StoreID) bool { return o.stores[id] != nil }

// Lost implements check.Stores.
func (o *opened) Lost(error) bool { return false }

// List implements check.Stores.
func (o *opened) List(_ context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]segment.Info, error) {
	return o.stores[id].List(g, after, n)
}

// Read implements check.Stores.
func (o *opened) Read(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, n uint32) error {
	b, err := o.stores[id].Read(ctx, key, 0, n)
	b.Release()
	return err
}

// Fetch implements check.Stores.
func (o *opened) Fetch(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, dst []byte) error {
	b, err := o.stores[id].Read(ctx, key, 0, uint32(len(dst)))
	defer b.Release()
	if err == nil && copy(dst, b.Data) != len(dst) {
		err = cluster.ECORRUPT.Errorf("the copy is truncated")
	}
	return err
}

func (o *opened) close() error {
	var faults []error
	for _, m := range o.machines {
		faults = append(faults, m.Close())
	}
	return errors.Join(append(faults, disk.CloseAll(o.disks))...)
}
