package disk

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

// Service serves the stores of a Set to the cluster.
type Service struct {
	*Set
	log    *slog.Logger
	Server *blob.Server

	stopServing map[*segment.Store]func() // only Run uses it
}

// A ServeFunc starts the jobs of a store. The function that it returns ends them, and waits for that.
type ServeFunc func(cluster.StoreID, Disk) (stop func())

// OpenService opens the configured disks on fsys, or on the machine's file system if that
// is nil. Run starts serving them.
func OpenService(c conf.Config, fsys vfs.FS, log *slog.Logger) (*Service, error) {
	set, err := OpenSet(c, fsys, log)
	if err != nil {
		return nil, err
	}
	d := &Service{log: log, Server: blob.NewServer(log), Set: set, stopServing: map[*segment.Store]func(){}}
	d.Server.Marks(d.Marks())
	return d, nil
}

// RegisteredOn returns the stores that the cluster expects on a node.
func RegisteredOn(r registry.View, node cluster.NodeID) Registered {
	stores := Registered{}
	for _, s := range r.Stores() {
		if s.Node == node && s.State != registry.StoreRemoved {
			stores[hex.EncodeToString(s.UUID[:])] = s.ID
		}
	}
	return stores
}

// Annotate adds what only this node knows to a status: the paths of its
// unavailable disks, and why they are unavailable.
func (d *Service) Annotate(st *member.Status) {
	if found := d.EarlierCluster(); found != "" && !st.Member {
		// This replaces the advice to create a cluster.
		st.Details, st.Problems = nil, nil
		st.Report(problem.NodeDataMissing.New(string(st.Self), "%s", found))
	}
	own := Registered{}
	for i, s := range st.Stores {
		if s.Node == st.Self {
			own[s.UUID] = s.ID
			st.Stores[i].Path = cmp.Or(s.Path, d.Path(s.UUID))
		}
	}
	st.Report(problem.Component.Each(string(st.Self), d.Problems(own))...)
	d.annotateConditions(st)
}

// annotateConditions reports the conditions of this node's stores that the cluster's view lacks,
// as it does without a leader. It never has the cause of a failure.
func (d *Service) annotateConditions(st *member.Status) {
	for _, disk := range d.All() {
		i := slices.IndexFunc(st.Stores, func(s member.StoreStatus) bool { return s.UUID == disk.HexUUID() })
		if i < 0 {
			continue
		}
		own := st.Stores[i]
		if failure := disk.Failure(); failure != "" {
			st.Report(problem.StoreFailed.New(fmt.Sprint(own.ID), "disk %d on node %s: %s", own.ID, own.Node, failure))
		} else if own.Unresponsive == "" && !own.Incomplete {
			own.StoreCondition, _ = disk.condition()
			st.Report(own.Problems()...)
		}
	}
}

// Reports returns the state of the stores for heartbeats. It does not wait for a disk.
func (d *Service) Reports() []member.StoreReport {
	// A hidden store is omitted, so that it counts as down. Reporting it as failed
	// would start its repair at once.
	stores, opening := d.partition()
	stores = slices.DeleteFunc(stores, Disk.hidden)
	out := make([]member.StoreReport, len(stores))
	for i, s := range stores {
		condition, failed := s.condition()
		u := s.RecentUsage()
		full := !failed && d.Marks().Full(u, false) // writers must wait for a failed store, and not get ENOSPC
		out[i] = member.StoreReport{
			UUID: s.HexUUID(), Capacity: u.Capacity, Used: u.Used, Failed: failed,
			Free: u.Free, Full: full, Disk: s.Class, Path: d.Path(s.HexUUID()),
			Cluster: s.ClusterID(), StoreDevice: s.Device, FileSystem: s.path.identity.Load(), StoreCondition: condition, Speed: s.Speed(),
		}
	}
	return append(out, opening...)
}

// Run serves each store once the cluster has assigned its id, marks it with the cluster's
// id, and calls onServe. A store that another node also has is a copied directory and is
// not served. It closes the stores that are removed, and opens the disks that are mounted late.
func (d *Service) Run(ctx context.Context, self cluster.NodeID, m *member.Node, f *problem.Faults, onServe ServeFunc) {
	if d.fs == nil {
		go d.watchMounts(ctx) // nothing waits for it, because a path may hang
	}
	for first := true; ctx.Err() == nil; {
		if first && !d.opening() {
			first = false
			d.openUnlisted(func(uuid string) bool { return released(m, self, uuid) })
		}
		d.retryErring(time.Now())
		d.forgetRemoved(ctx, self, m)
		all := true
		for _, s := range d.All() {
			all = d.serve(s, self, m, f, onServe) && all
		}
		if !d.decide(ctx, self, m) || !all {
			wait.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		select {
		case <-d.Changed():
		case <-wait.Tick(time.Second):
		case <-ctx.Done():
		}
	}
}

// released reports whether the store with a hex UUID is known to be removed, or on another node.
func released(m *member.Node, self cluster.NodeID, uuid string) bool {
	r, err := m.Registry()
	return err == nil && slices.ContainsFunc(r.Stores(), func(s registry.Store) bool {
		return hex.EncodeToString(s.UUID[:]) == uuid && (s.State == registry.StoreRemoved || s.Node != self)
	})
}

// decide settles whether the empty directories are new disks, and reports whether
// that is done. It needs a quorum: the local registry may lack a recent store.
func (d *Service) decide(ctx context.Context, self cluster.NodeID, m *member.Node) bool {
	if len(d.Undecided()) == 0 {
		return true
	}
	if !m.Member() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	r, err := m.RegistryAt(ctx)
	if err == nil {
		d.Decide(RegisteredOn(r, self))
	}
	return err == nil
}

// serve serves or closes a store, and reports whether that is settled.
func (d *Service) serve(s Disk, self cluster.NodeID, m *member.Node, f *problem.Faults, onServe ServeFunc) bool {
	r, err := m.Registry()
	if err != nil {
		return false
	}
	c, ok := r.Cluster()
	if !ok {
		return false
	}
	if other := s.ClusterID(); other != "" && other != c.ID() {
		reason := fmt.Sprintf("it holds data of another cluster (%s), perhaps the only copy: %s", other, d.howToUnlist(s.Dir()))
		if d.isUnwanted(s) {
			reason = ""
			d.release(s)
		}
		f.Set("disk "+s.Dir()+" is not in use", reason)
		return true // nothing is left to wait for
	}
	record, ok := r.StoreByUUID(s.UUID())
	if !ok {
		return false
	}
	part := fmt.Sprintf("disk %d of this node is not served", record.ID)
	if record.State != registry.StoreRemoved {
		d.expectRemoval(s)
	} else if d.isUnwanted(s) {
		f.Set(part, "")
		d.release(s)
		return true
	}
	if s.hidden() {
		d.withdraw(s)
		return true
	}
	if _, there := d.Server.Local(record.ID); there {
		return true
	}
	if record.Node != self {
		// If the disk was moved here, its record is about to be updated.
		f.Set(part, fmt.Sprintf("it belongs to node %s: if the disk's directory was copied from there, list another one in node.disks", record.Node))
		return false
	}
	if err := s.SetClusterID(c.ID()); err != nil {
		if f.Set(part, err.Error()) {
			d.log.Error("failed to serve a disk", "store", uint32(record.ID), "err", err)
		}
		return false
	}
	f.Set(part, "")
	d.Server.Add(record.ID, servedStore{s.Store})
	stopJobs := onServe(record.ID, s)
	d.stopServing[s.Store] = func() {
		d.Server.Remove(record.ID)
		stopJobs()
	}
	return true
}

// withdraw stops serving a store, if it is served.
func (d *Service) withdraw(s Disk) {
	if stop := d.stopServing[s.Store]; stop != nil {
		stop()
		delete(d.stopServing, s.Store)
	}
}

// release withdraws a store and closes it.
func (d *Service) release(s Disk) {
	d.withdraw(s)
	d.closeDisk(s)
}
