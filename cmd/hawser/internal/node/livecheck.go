package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/admin"
	"github.com/hawserfs/hawser/cmd/hawser/internal/check"
	"github.com/hawserfs/hawser/datastore/segment"
)

// Check implements admin.Backend.
func (b *backend) Check(ctx context.Context, req admin.CheckRequest, report func(admin.CheckEvent)) (admin.CheckSummary, error) {
	if !b.n.member.Member() {
		return admin.CheckSummary{}, member.ErrNotMember
	}
	c := check.New(req, liveStores{b.n}, report)
	compare := func(name string, id cluster.GroupID) (usable bool, err error) {
		r, err := b.n.member.Replica(id)
		if err == nil {
			usable, err = c.Replicas(ctx, name, b.n.member.Self(), r)
		}
		if b.n.member.Purged(id) {
			return false, nil
		}
		return usable, err
	}
	if usable, err := compare("group 0", cluster.ClusterGroup); !usable {
		return c.Summary(), err
	}
	for _, v := range b.n.member.Volumes() {
		if usable, err := compare("volume "+v.Name(), v.Info.ID); err != nil {
			return c.Summary(), err
		} else if !usable {
			continue
		}
		if err := v.Sync(ctx); err != nil {
			return c.Summary(), err
		}
		snapshot := v.Machine.Snapshot()
		if snapshot == nil && b.n.member.Purged(v.Info.ID) {
			continue
		}
		if snapshot == nil {
			return c.Summary(), fmt.Errorf("the server is stopping: %w", cluster.EAGAIN)
		}
		err := c.Volume(ctx, check.Volume{ID: v.Info.ID, Name: v.Name(), At: volume.View{Reader: snapshot}, Fresh: func() (volume.View, error) {
			return v.View(), v.Sync(ctx)
		}})
		if err = errors.Join(err, snapshot.Close()); err != nil {
			return c.Summary(), err
		}
	}
	return c.Summary(), nil
}

// liveStores are the stores of all nodes, asked over the network.
type liveStores struct{ n *Node }

// All implements check.Stores.
func (s liveStores) All() []cluster.StoreID {
	return slices.DeleteFunc(s.n.data.All(), func(id cluster.StoreID) bool { return !s.Reachable(id) })
}

// Reachable implements check.Stores.
func (s liveStores) Reachable(id cluster.StoreID) bool {
	_, up := s.n.member.Addr(id)
	return up
}

// Lost implements check.Stores.
func (s liveStores) Lost(err error) bool {
	return errors.Is(err, peer.ErrUnreachable) || errors.Is(err, peer.ErrConnection)
}

// List implements check.Stores.
func (s liveStores) List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]segment.Info, error) {
	addr, _ := s.n.member.Addr(id)
	return s.n.data.client.List(ctx, addr, id, g, after, n)
}

// Read implements check.Stores.
func (s liveStores) Read(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, n uint32) error {
	addr, _ := s.n.member.Addr(id)
	buf, err := s.n.data.client.Get(ctx, addr, id, key, 0, n)
	buf.Release()
	return err
}

// Fetch implements check.Stores.
func (s liveStores) Fetch(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, dst []byte) error {
	addr, _ := s.n.member.Addr(id)
	buf, err := s.n.data.client.Get(ctx, addr, id, key, 0, uint32(len(dst)))
	if err != nil {
		return err
	}
	defer buf.Release()
	if copy(dst, buf.Bytes) != len(dst) {
		return fmt.Errorf("it has fewer bytes: %w", cluster.ECORRUPT)
	}
	return nil
}
