package check

import (
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs/tier"
)

// Live checks the volumes of node m's pool in a running cluster, and group 0 if that is set.
func Live(ctx context.Context, m *member.Node, data *datapath.Path, remotes tier.Opener, req Request, group0 bool, report func(Event)) (Summary, error) {
	if !m.Member() {
		return Summary{}, member.ErrNotMember
	}
	c := New(req, liveStores{m, data}, report)
	c.Remotes = remotes
	var known bool
	if c.Disks, known = data.Space.Views(); !known && req.Lost {
		return Summary{}, cluster.EAGAIN.Errorf("the state of the disks is not known yet; retry shortly")
	}
	compare := func(name string, id cluster.GroupID) (usable bool, err error) {
		if req.Lost {
			return true, nil
		}
		r, err := m.Replica(id)
		if err == nil {
			usable, err = c.Replicas(ctx, name, m.Self(), r)
		}
		if m.Purged(id) {
			return false, nil
		}
		return usable, err
	}
	if group0 {
		if usable, err := compare("group 0", cluster.ClusterGroup); !usable {
			return c.Summary(), err
		}
	}
	for _, v := range m.Volumes() {
		if usable, err := compare("volume "+v.Name(), v.Info.ID); err != nil {
			return c.Summary(), err
		} else if !usable {
			continue
		}
		if err := v.Sync(ctx); err != nil {
			return c.Summary(), err
		}
		snapshot := v.Machine.Snapshot()
		if snapshot == nil && m.Purged(v.Info.ID) {
			continue
		}
		if snapshot == nil {
			return c.Summary(), cluster.EAGAIN.Errorf("the server is stopping")
		}
		err := c.Volume(ctx, Volume{ID: v.Info.ID, Name: v.Name(), At: volume.View{Reader: snapshot}, Fresh: func() (volume.View, error) {
			return v.View(), v.Sync(ctx)
		}})
		if err = errors.Join(err, snapshot.Close()); err != nil {
			return c.Summary(), err
		}
	}
	return c.Summary(), nil
}

// liveStores are the stores of all nodes, asked over the network.
type liveStores struct {
	member *member.Node
	data   *datapath.Path
}

// All implements Stores.
func (s liveStores) All() []cluster.StoreID {
	return slices.DeleteFunc(s.data.All(), func(id cluster.StoreID) bool { return !s.Reachable(id) })
}

// Reachable implements Stores. A removed store is closed at once, but health can still show it as up.
func (s liveStores) Reachable(id cluster.StoreID) bool {
	r, err := s.member.Registry()
	if err != nil {
		return false
	}
	record, _ := r.Store(id)
	_, up := s.member.Addr(id)
	return up && record.State != registry.StoreRemoved
}

// Lost implements Stores.
func (s liveStores) Lost(err error) bool {
	return errors.Is(err, peer.ErrUnreachable) || errors.Is(err, peer.ErrConnection)
}

// List implements Stores.
func (s liveStores) List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]segment.Info, error) {
	addr, _ := s.member.Addr(id)
	return s.data.Client.List(ctx, addr, id, g, after, n)
}

// Read implements Stores.
func (s liveStores) Read(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, n uint32) error {
	addr, _ := s.member.Addr(id)
	buf, err := s.data.Client.Get(ctx, addr, id, key, 0, n)
	buf.Release()
	return err
}

// Fetch implements Stores.
func (s liveStores) Fetch(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, dst []byte) error {
	addr, _ := s.member.Addr(id)
	buf, err := s.data.Client.Get(ctx, addr, id, key, 0, uint32(len(dst)))
	if err != nil {
		return err
	}
	defer buf.Release()
	if copy(dst, buf.Bytes) != len(dst) {
		return cluster.ECORRUPT.Errorf("short read")
	}
	return nil
}
