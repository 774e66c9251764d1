package member

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
)

// An inspectRequest asks for the state of a volume as of a read index.
type inspectRequest struct {
	Volume cluster.VolumeID `json:"volume"`
}

// A volumeState is what the cluster's own work needs to know of a volume in any pool.
type volumeState struct {
	Members   []group.Member `json:"members"` // the applied configuration
	Formatted bool           `json:"formatted"`
	Clients   bool           `json:"clients"` // there is a clientToRelease
}

// inspectTimeout bounds the wait for one node's answer.
const inspectTimeout = 2 * time.Second

// inspect returns the current state of a volume, from the local replica or from its pool. It
// needs the volume's quorum. A volume without a group has the zero state.
func (md *Metadata) inspect(ctx context.Context, info registry.Volume) (s volumeState, err error) {
	switch {
	case info.Orphaned():
	case md.Holds(info.Pool):
		var v *Volume
		if v, err = md.groups.awaitVolume(ctx, info); err == nil {
			s, err = v.state(ctx)
		}
	default:
		err = md.TryPool(ctx, info.Pool, func(addr string) error {
			ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
			defer cancel()
			a, err := md.ask(ctx, addr, request{Inspect: &inspectRequest{Volume: info.ID}})
			if err != nil {
				return err
			}
			if a.Volume == nil {
				return errors.New("its reply describes no volume")
			}
			s = *a.Volume
			return nil
		})
	}
	if err != nil && md.groups.Purged(info.ID) {
		return volumeState{}, nil
	}
	return s, err
}

// inspectPool calls check concurrently with the state of each volume whose group can contain a
// pool's nodes. It does not depend on the other pools.
func (md *Metadata) inspectPool(ctx context.Context, r registry.View, pool string, check func(registry.Volume, volumeState) error) error {
	involved := slices.DeleteFunc(r.Kept(), func(info registry.Volume) bool { return !info.Involves(pool) })
	return concurrently(involved, maxParallel, func(info registry.Volume) error {
		s, err := md.inspect(ctx, info)
		if err != nil {
			return err
		}
		return check(info, s)
	})
}

func (md *Metadata) serveInspect(ctx context.Context, q inspectRequest) (*volumeState, error) {
	v, err := md.groups.Volume(q.Volume)
	if err != nil {
		return nil, err
	}
	s, err := v.state(ctx)
	return &s, err
}

func (v *Volume) state(ctx context.Context) (s volumeState, err error) {
	if err := v.Sync(ctx); err != nil {
		return s, err
	}
	view := v.View()
	s.Formatted = view.Formatted()
	_, s.Clients = v.clientToRelease()
	s.Members, err = group.DecodeMembers(v.Machine.Configuration())
	return s, err
}
