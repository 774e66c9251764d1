package backend

import (
	"context"
	"fmt"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
)

// moveService moves volumes between pools.
type moveService struct {
	member   *member.Node
	servesV3 bool
}

// MoveStatus returns the progress of a volume's move.
func (svc *moveService) MoveStatus(ctx context.Context, name string) (api.VolumeMove, error) {
	v, _, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return api.VolumeMove{}, err
	}
	return svc.describe(ctx, v)
}

func (svc *moveService) describe(ctx context.Context, v *member.Volume) (out api.VolumeMove, err error) {
	info := v.Record()
	out = api.VolumeMove{Volume: info.Name, Pool: registry.PoolTitle(info.Pool), Phase: info.Move.Phase.String()}
	if info.Move.Phase != registry.MoveNone {
		out.To = registry.PoolTitle(info.Move.To)
	}
	out.MoveProgress, err = svc.member.MoveProgress(ctx, v)
	return out, err
}

// MoveVolume starts or cancels a move.
func (svc *moveService) MoveVolume(ctx context.Context, req api.MoveRequest) (api.VolumeMove, error) {
	v, _, err := Lookup(ctx, svc.member, req.Volume)
	if err != nil {
		return api.VolumeMove{}, err
	}
	if req.Cancel {
		err = svc.member.CancelMove(ctx, v.Info.ID)
	} else {
		err = svc.start(ctx, v, req)
	}
	if err != nil {
		return api.VolumeMove{}, err
	}
	return svc.describe(ctx, v)
}

func (svc *moveService) start(ctx context.Context, v *member.Volume, req api.MoveRequest) error {
	pool, err := parseTarget(req.Pool)
	if err != nil {
		return err
	}
	return svc.member.MoveVolume(ctx, v.Info.ID, pool, req.Force)
}

func parseTarget(pool string) (string, error) {
	if pool == "" {
		return "", cluster.EINVAL.Errorf("name the pool to which the volume should move")
	}
	return registry.ParsePool(pool)
}

// PreviewMove checks a move, and describes what its clients would lose.
func (svc *moveService) PreviewMove(ctx context.Context, name, pool string) (api.VolumeMove, error) {
	pool, err := parseTarget(pool)
	if err != nil {
		return api.VolumeMove{}, err
	}
	v, _, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return api.VolumeMove{}, err
	}
	r, err := svc.member.Registry()
	if err != nil {
		return api.VolumeMove{}, err
	}
	info := v.Record()
	if err := member.CheckMove(r, info, pool); err != nil {
		return api.VolumeMove{}, err
	}
	out, err := svc.describe(ctx, v)
	if err != nil || info.Pool == pool {
		return out, err
	}
	out.Warnings, out.NeedsForce = svc.warnings(r, v, pool), svc.member.MountsAtRisk(r, info) != ""
	return out, nil
}

func (svc *moveService) warnings(r registry.View, v *member.Volume, pool string) (list []string) {
	add := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	info := v.Record()
	from, _ := r.Pool(info.Pool)
	to, _ := r.Pool(pool)
	location := failover.LocatePool(r, pool)
	remount := "remount " + strings.Join(location.Sources("/"+info.Name), " or ")
	if mounts := svc.member.MountsAtRisk(r, info); mounts != "" {
		add("the move would have to wait, because %s", mounts)
	}
	if svc.servesV3 {
		add("NFSv3 clients get \"stale file handle\", and must %s", remount)
	}
	if from.DNSName != "" && to.DNSName == "" {
		add("Kerberos and TLS clients cannot be referred to the volume, because pool %s has no DNS name: set one with `hawser pool set`", location.Pool)
	}
	if obstacle := svc.member.MoveObstacle(r, v); obstacle != "" {
		add("the move would have to wait, because %s", obstacle)
	}
	for _, x := range migrate.All(v.View()) {
		if x.Active() && x.Node != "" {
			add("the migration to %q stops, because node %s has its source: let it finish, or migrate again with a --node of pool %s", x.Path, x.Node, location.Pool)
		}
	}
	if len(from.Addresses) > 0 && len(to.Addresses) == 0 {
		add("pool %s has no floating address, so the clients will not fail over there", location.Pool)
	}
	if n := to.Count(registry.RoleMeta); n < 3 && n < from.Count(registry.RoleMeta) {
		add("pool %s has too few nodes with the meta role (%d) for the volume to survive the loss of one", location.Pool, n)
	}
	return list
}
