package node

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/admin"
	"github.com/hawserfs/hawser/cmd/hawser/internal/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/folder"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/blob"
)

// disks are the node's stores, one on each disk.
type disks struct {
	*disk.Set
	log    *slog.Logger
	server *blob.Server
	marks  blob.Marks
}

func openDisks(c conf.Config, log *slog.Logger) (*disks, error) {
	set, err := disk.OpenSet(c, log)
	if err != nil {
		return nil, err
	}
	d := &disks{log: log, server: blob.NewServer(log), marks: marksOf(c), Set: set}
	d.server.Marks(d.marks)
	return d, nil
}

// registered returns the stores that the cluster expects on a node.
func registered(r registry.View, node cluster.NodeID) disk.Registered {
	stores := disk.Registered{}
	for _, s := range r.Stores() {
		if s.Node == node && s.State != registry.StoreRemoved {
			stores[hex.EncodeToString(s.UUID[:])] = s.ID
		}
	}
	return stores
}

// annotate adds what only this node knows to a status: the paths of its
// unavailable disks, and why they are unavailable.
func (d *disks) annotate(st *member.Status) {
	own := disk.Registered{}
	for i, s := range st.Stores {
		if s.Node == st.Self {
			own[s.UUID] = s.ID
			st.Stores[i].Path = cmp.Or(s.Path, d.Path(s.UUID))
		}
	}
	st.Problems = append(st.Problems, d.Problems(own)...)
}

// AddDisk implements admin.Backend.
func (b *backend) AddDisk(ctx context.Context, req admin.FolderRequest) (admin.Disk, error) {
	n := b.n
	if !n.member.Member() {
		return admin.Disk{}, member.ErrNotMember
	}
	n.mu.Lock()
	load := n.load
	n.mu.Unlock()
	if load == nil {
		return admin.Disk{}, errors.New("this node has no configuration file to read again: restart it")
	}
	c, err := load()
	if err != nil {
		return admin.Disk{}, fmt.Errorf("the configuration is refused:\n%w", err)
	}
	at := slices.IndexFunc(c.Node.Disks, func(dir string) bool { return folder.Same(dir, req.Folder) })
	switch {
	case !slices.Contains(c.Node.Roles, "data"):
		return admin.Disk{}, fmt.Errorf("node.roles of node %s is without data, so it has no disks: %w", c.Node.Name, cluster.EINVAL)
	case at < 0:
		return admin.Disk{}, fmt.Errorf("node.disks in the configuration of node %s is %s: add %s to it, so that it is there after a restart, and try again: %w",
			c.Node.Name, strings.Join(c.Node.Disks, ", "), req.Folder, cluster.EINVAL)
	}
	dir := c.Node.Disks[at]
	n.disks.Retain(c.Node.Disks)
	current, err := n.member.RegistryAt(ctx)
	if err != nil {
		return admin.Disk{}, err
	}
	own := registered(current, cluster.NodeID(n.conf.Node.Name))
	as := n.conf
	as.Node.Classes = c.Node.Classes
	d, err := n.disks.Add(as, dir, req.Replaces, own)
	if err != nil {
		return admin.Disk{}, err
	}
	_, before := own[d.HexUUID()]
	if err := d.Failed(); err != nil {
		return admin.Disk{}, fmt.Errorf("the disk in %s has failed (%w): name another folder, or restart the node with an empty disk there and run `hawser disk replace`", dir, err)
	}
	for ctx.Err() == nil { // the cluster numbers it within a heartbeat or two
		if r, err := n.member.Registry(); err == nil {
			if record, ok := r.StoreByUUID(d.UUID()); ok {
				if _, served := n.disks.server.Local(record.ID); served {
					return admin.Disk{Folder: dir, Store: record.ID, Before: before}, nil
				}
			}
		}
		pause(ctx, 50*time.Millisecond)
	}
	return admin.Disk{}, fmt.Errorf("the disk is open, and the cluster has not given it a number yet: look at `hawser status`: %w", cluster.EAGAIN)
}

// all returns the disks that there are now.
func (d *disks) all() []disk.Disk { return d.All() }

// reports is what the node says of its stores in heartbeats.
func (d *disks) reports() []member.StoreReport {
	// An unreported store counts as down, which ends; a failed one never returns.
	stores := slices.DeleteFunc(d.all(), disk.Disk.Rebuilding)
	out := make([]member.StoreReport, len(stores))
	for i, s := range stores {
		u := s.Usage()
		out[i] = member.StoreReport{
			UUID: s.HexUUID(), Capacity: u.Capacity, Used: u.Used, Failed: s.Failed() != nil,
			Free: u.Free, Full: d.marks.Full(u, false), Disk: s.Class, Path: d.Path(s.HexUUID()),
		}
	}
	return out
}

// follow serves each store under its number as soon as the cluster has given
// it one, and marks it as the cluster's. A store that another node has, too, is a
// copied folder, and is not served. begun is called with each that is.
func (d *disks) follow(ctx context.Context, self cluster.NodeID, m *member.Node, f *faults, begun func(cluster.StoreID, disk.Disk)) {
	for ctx.Err() == nil {
		all := true
		for _, s := range d.all() {
			all = d.serve(s, self, m, f, begun) && all
		}
		if !d.decide(ctx, self, m) || !all {
			pause(ctx, 50*time.Millisecond)
			continue
		}
		select {
		case <-d.Changed():
		case <-ctx.Done():
		}
	}
}

// decide settles whether the empty directories are new disks, and reports whether
// that is done. It needs a quorum: the local registry may lack a recent store.
func (d *disks) decide(ctx context.Context, self cluster.NodeID, m *member.Node) bool {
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
		d.Decide(registered(r, self))
	}
	return err == nil
}

// serve serves a store, and reports whether it is served.
func (d *disks) serve(s disk.Disk, self cluster.NodeID, m *member.Node, f *faults, begun func(cluster.StoreID, disk.Disk)) bool {
	r, err := m.Registry()
	if err != nil {
		return false
	}
	c, ok := r.Cluster()
	if !ok {
		return false
	}
	record, ok := r.StoreByUUID(s.UUID())
	if !ok {
		return false
	}
	if _, there := d.server.Local(record.ID); there {
		return true
	}
	part := fmt.Sprintf("store %d of this node is not served", record.ID)
	if record.Node != self {
		// It becomes this node's in a moment, if it was moved here.
		f.set(part, fmt.Sprintf("node %s has it: if the disk's folder was copied from there, give this node an empty one", record.Node))
		return false
	}
	if err := s.SetClusterID(c.ID()); err != nil {
		if f.set(part, err.Error()+": give this node an empty folder") {
			d.log.Error("a disk is not served: give this node an empty folder", "store", uint32(record.ID), "err", err)
		}
		return false
	}
	f.set(part, "")
	d.server.Add(record.ID, s.Store)
	begun(record.ID, s)
	return true
}

func (d *disks) close() error { return d.Close() }
