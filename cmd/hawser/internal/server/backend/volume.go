package backend

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
)

// volumeService creates, lists and deletes volumes.
type volumeService struct {
	member    *member.Node
	routed    *api.Endpoints
	data      *datapath.Path
	placement *placementCheck
	keep      time.Duration // how long a deleted volume is retained
}

// Volumes lists the volumes of this node's pool, including deleted ones that are not yet
// purged.
func (svc *volumeService) Volumes(context.Context) ([]api.Volume, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	list := []api.Volume{}
	for _, v := range svc.member.Volumes() {
		list = append(list, describe(v))
	}
	if inFirstPool(svc.member) {
		for _, v := range orphanedVolumes(svc.member) {
			list = append(list, describeRecord(&v))
		}
	}
	return list, nil
}

// CreateVolume creates a volume and waits until it is writable.
// It runs in the volume's pool.
func (svc *volumeService) CreateVolume(ctx context.Context, req api.Volume) (api.Volume, error) {
	if req.Pool == "" {
		pool, err := svc.member.LeastLoadedPool(ctx)
		if err != nil {
			return api.Volume{}, err
		}
		if pool != svc.member.Pool() {
			req.Pool = registry.PoolTitle(pool)
			return svc.routed.CreateVolume(ctx, req)
		}
	}
	class := api.Class{Consistency: req.Consistency, Copies: req.Copies, MinCopies: api.ExplicitMinCopies(req.MinCopies)}
	c, err := parseClass(class, cluster.Class{Copies: 3})
	if err != nil {
		return api.Volume{}, err
	}
	if err := svc.placement.check(c); err != nil {
		return api.Volume{}, err
	}
	info, err := svc.member.CreateVolumeIn(ctx, req.Name, c, svc.member.Pool())
	if err != nil {
		return api.Volume{}, err
	}
	v, err := svc.member.Volume(info.ID)
	if err == nil {
		err = svc.data.WaitWritable(ctx)
	}
	if err == nil {
		err = waitForSets(ctx, v, c)
	}
	if err != nil {
		return api.Volume{}, err
	}
	created := describe(v)
	created.Warning = svc.placement.warning(v, c)
	return created, nil
}

func describe(v *member.Volume) api.Volume {
	record, u, class := v.Record(), v.View().Usage(), v.Class()
	out := describeRecord(&record)
	out.Consistency, out.Copies, out.MinCopies = class.Consistency.String(), class.Copies, class.MinCopies // the root's current class, not the initial one
	out.Files, out.Bytes = u.Inodes, u.Bytes
	return out
}

// DeleteVolume deletes a volume and retains its data for volumes.keep. With req.Now it purges
// the volume at once, even one that was deleted earlier.
func (svc *volumeService) DeleteVolume(ctx context.Context, req api.VolumeRequest) (api.Volume, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return api.Volume{}, err
	}
	v, err := pickVolume(r.Volumes(), req.Volume, registry.VolumeLive)
	if errors.Is(err, cluster.ENOENT) {
		deleted, err2 := pickVolume(r.Volumes(), req.Volume, registry.VolumeDeleted)
		switch {
		case req.Now && !errors.Is(err2, cluster.ENOENT):
			v, err = deleted, err2
		case err2 == nil:
			err = cluster.ENOENT.Errorf("volume %s is already deleted; use --now to purge its data", req.Volume)
		}
	}
	if err != nil {
		return api.Volume{}, err
	}
	if v.State == registry.VolumeLive {
		if v, err = svc.member.DeleteVolume(ctx, v.ID, svc.keep); err != nil {
			return api.Volume{}, err
		}
	}
	if req.Now {
		if v, err = svc.member.PurgeVolume(ctx, v.ID); err != nil {
			return describeRecord(&v), err
		}
	}
	return describeRecord(&v), nil
}

// UndeleteVolume restores a deleted volume, under the name req.As if that is set.
func (svc *volumeService) UndeleteVolume(ctx context.Context, req api.VolumeRequest) (api.Volume, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return api.Volume{}, err
	}
	v, err := pickVolume(r.Volumes(), req.Volume, registry.VolumeDeleted)
	if err != nil {
		if _, purged := pickVolume(r.Volumes(), req.Volume, registry.VolumePurged); !errors.Is(purged, cluster.ENOENT) {
			err = cluster.ENOENT.Errorf("volume %s is purged and cannot be restored", req.Volume)
		}
		return api.Volume{}, err
	}
	if v, err = svc.member.UndeleteVolume(ctx, v.ID, req.As); err != nil {
		return api.Volume{}, err
	}
	return describeRecord(&v), nil
}

// pickVolume finds a volume in the given state by its name, or else by its id.
func pickVolume(all []registry.Volume, word string, state registry.VolumeState) (v registry.Volume, err error) {
	var named, numbered []registry.Volume
	for _, v := range all {
		switch {
		case v.State != state:
		case v.Name == word:
			named = append(named, v)
		case strconv.FormatUint(uint64(v.ID), 10) == word:
			numbered = append(numbered, v)
		}
	}
	if len(named) == 0 {
		named = numbered
	}
	switch len(named) {
	case 0:
		return v, cluster.ENOENT.Errorf("there is no %s volume %s: `hawser volume list` lists them", state, word)
	case 1:
		return named[0], nil
	}
	var which []string
	for _, v := range named {
		which = append(which, fmt.Sprintf("%d (%s since %s)", v.ID, state, timeOf(v.Since).Format(time.RFC3339)))
	}
	return v, cluster.EINVAL.Errorf("%d %s volumes are named %s: select one by its id: %s", len(named), state, word, strings.Join(which, ", "))
}

func timeOf(t cluster.Time) time.Time { return time.Unix(0, int64(t)).UTC() }

// describeRecord converts a registry record for the admin API.
func describeRecord(v *registry.Volume) api.Volume {
	out := api.Volume{Name: v.Name, ID: uint32(v.ID), Consistency: v.Class.Consistency.String(), Copies: v.Class.Copies, MinCopies: v.Class.MinCopies, State: v.State.String(), Pool: v.Pool}
	if v.State == registry.VolumeDeleted {
		until := timeOf(v.Until)
		out.Until = &until
	}
	return out
}
