package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
)

// quotaService manages quotas and reports usage.
type quotaService struct {
	member *member.Node
}

var quotaKinds = map[api.QuotaKind]volume.QuotaKind{
	"": volume.QuotaTree, api.QuotaTree: volume.QuotaTree, api.QuotaEachChild: volume.QuotaEachChild,
	api.QuotaUser: volume.QuotaUser, api.QuotaGroup: volume.QuotaGroup,
	api.QuotaEachUser: volume.QuotaUser, api.QuotaEachGroup: volume.QuotaGroup,
}

// A quotaRef is the quota that a request selects. It may not exist.
type quotaRef struct {
	volume *member.Volume
	kind   api.QuotaKind
	target volume.QuotaTarget // of a default: has the kind of its owners
	path   string
	dir    cluster.Ino // at path
}

func (svc *quotaService) resolveQuota(ctx context.Context, req api.QuotaRequest) (quotaRef, error) {
	v, a, err := Lookup(ctx, svc.member, req.Exact())
	ref := quotaRef{v, req.Kind, volume.QuotaTarget{Kind: quotaKinds[req.Kind], ID: uint64(a.Ino)}, path.Clean("/" + req.Exact()), a.Ino}
	owner := req.Kind == api.QuotaUser || req.Kind == api.QuotaGroup
	switch {
	case err != nil:
	case ref.target.Kind == 0:
		err = cluster.EINVAL.Errorf("unknown kind of quota %q: use tree, each-child, user, group, each-user or each-group", req.Kind)
	case a.Type != cluster.TypeDirectory:
		err = cluster.ENOTDIR.Errorf("%s is not a directory", bytename.Path(req.Exact()))
	case req.Kind.IsDefault() && a.Ino != cluster.RootIno:
		err = cluster.EINVAL.Errorf("a default quota applies to a whole volume: use the path /%s", v.Name())
	case owner && a.Ino != cluster.RootIno:
		err = cluster.EINVAL.Errorf("a %s quota applies to a whole volume: use the path /%s", req.Kind, v.Name())
	case owner:
		ref.target.ID = uint64(req.ID)
	case req.ID != 0:
		err = cluster.EINVAL.Errorf("an id needs the kind user or group")
	}
	return ref, err
}

// get returns the quota. If it does not exist, the error is ENOENT and the limits are 0.
func (r quotaRef) get() (api.Quota, error) {
	record := r.volume.View().Quota(r.target).At(r.volume.Now())
	q, exists := describeQuota(r.volume.View(), &record, r.target.Kind)
	if r.kind.IsDefault() {
		q, exists = describeDefault(r.volume.View(), r.kind)
	}
	if q.FilePath = api.NewFilePath(r.path); exists {
		return q, nil
	}
	what := fmt.Sprint(q.Kind, " quota")
	if q.Kind == api.QuotaUser || q.Kind == api.QuotaGroup {
		what = fmt.Sprintf("quota for %s %d", q.Kind, q.ID)
	}
	return q, cluster.ENOENT.Errorf("%s has no %s: see `hawser quota list`", r.path, what)
}

// describeQuota describes the limits of one kind in a record, without their path.
func describeQuota(v volume.View, record *volume.Quota, kind volume.QuotaKind) (_ api.Quota, exists bool) {
	q := api.Quota{
		Kind: api.QuotaKind(kind.String()), State: api.QuotaOK,
		UsedBytes: record.Used.Bytes, UsedFiles: record.Used.Inodes, Counting: v.Counting(record),
	}
	if record.Kind != volume.QuotaTree {
		q.ID, q.Inherited = uint32(record.ID), record.Inherited
	}
	if ends := record.GraceEnds; ends != (volume.GraceTimes{}) {
		first := min(cmp.Or(ends.Bytes, ends.Inodes), cmp.Or(ends.Inodes, ends.Bytes))
		q.GraceUntil = time.Unix(0, int64(first)).UTC()
	}
	limits, exists := record.Limits, record.Set
	switch {
	case kind == volume.QuotaEachChild:
		limits, exists = record.EachChild, record.EachChild != volume.Limits{}
	case record.Full():
		q.State = api.QuotaFull
	case record.OverSoft():
		q.State = api.QuotaOverSoft
	}
	q.Size, q.Files, q.SoftSize, q.SoftFiles = limits.Hard.Bytes, limits.Hard.Inodes, limits.Soft.Bytes, limits.Soft.Inodes
	return q, exists
}

// describeDefault describes the default quota of users or of groups, without its path.
func describeDefault(v volume.View, kind api.QuotaKind) (_ api.Quota, exists bool) {
	d := v.DefaultQuota(quotaKinds[kind])
	root := v.Quota(volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(cluster.RootIno)})
	return api.Quota{
		Kind: kind, State: api.QuotaOK, UsedBytes: root.Used.Bytes, UsedFiles: root.Used.Inodes, Counting: v.Counting(&root),
		Size: d.Hard.Bytes, Files: d.Hard.Inodes, SoftSize: d.Soft.Bytes, SoftFiles: d.Soft.Inodes, Grace: d.Grace,
	}, d != volume.DefaultQuota{}
}

// Quota returns the limits and usage of one quota, or ENOENT.
func (svc *quotaService) Quota(ctx context.Context, req api.QuotaRequest) (api.Quota, error) {
	ref, err := svc.resolveQuota(ctx, req)
	if err != nil {
		return api.Quota{}, err
	}
	return ref.get()
}

// SetQuota creates or changes a quota. The limits that the request omits keep their values.
func (svc *quotaService) SetQuota(ctx context.Context, req api.QuotaRequest) (api.Quota, error) {
	return retrySwap(ctx, req, svc.trySetQuota)
}

func (svc *quotaService) trySetQuota(ctx context.Context, req api.QuotaRequest) (api.Quota, error) {
	ref, err := svc.resolveQuota(ctx, req)
	if err != nil {
		return api.Quota{}, err
	}
	old := volume.DefaultQuota{Limits: ref.volume.View().QuotaLimits(ref.target)}
	if req.Kind.IsDefault() {
		old = ref.volume.View().DefaultQuota(ref.target.Kind)
	}
	grace := *cmp.Or(req.Grace, &old.Grace)
	hard := volume.Usage{Bytes: *cmp.Or(req.Size, &old.Hard.Bytes), Inodes: *cmp.Or(req.Files, &old.Hard.Inodes)}
	soft := volume.Usage{Bytes: *cmp.Or(req.SoftSize, &old.Soft.Bytes), Inodes: *cmp.Or(req.SoftFiles, &old.Soft.Inodes)}
	switch limits := (volume.Limits{Hard: hard, Soft: soft}); {
	case hard.Bytes != 0 && soft.Bytes > hard.Bytes:
		err = cluster.EINVAL.Errorf("the soft limit of %s exceeds the hard limit of %s", humanize.IBytes(soft.Bytes), humanize.IBytes(hard.Bytes))
	case hard.Inodes != 0 && soft.Inodes > hard.Inodes:
		err = cluster.EINVAL.Errorf("the soft limit of %d files exceeds the hard limit of %d", soft.Inodes, hard.Inodes)
	case req.Kind == api.QuotaEachChild && limits == volume.Limits{}:
		err = cluster.EINVAL.Errorf("an each-child quota needs a limit; to remove it, run `hawser quota remove --each-child`")
	case grace != 0 && !req.Kind.IsDefault():
		err = cluster.EINVAL.Errorf("a grace period applies to all users or all groups of a volume: set it with --each-user or --each-group")
	case grace < 0 || grace > volume.MaxQuotaGrace:
		err = cluster.EINVAL.Errorf("the grace period must be between 0 and %s", parse.FormatDuration(volume.MaxQuotaGrace))
	case req.Kind.IsDefault() && limits == volume.Limits{} && grace == 0:
		err = cluster.EINVAL.Errorf("a default quota needs a limit or a grace period; to remove it, run `hawser quota remove --%s`", req.Kind)
	case ref.volume.View().QuotasNestBeyond(ref.target, api.MaxQuotaNesting):
		err = cluster.EINVAL.Errorf("a quota on %s would nest more than %d quotas: remove one above or below it (see `hawser quota list`)", ref.path, api.MaxQuotaNesting)
	case req.Kind.IsDefault():
		err = ref.volume.Commit(ctx, volume.SwapDefaultQuota{Owners: ref.target.Kind, Old: old, New: volume.DefaultQuota{Limits: limits, Grace: grace}})
	default:
		// The children go first, so that a repetition finds those that are left. Others can be created meanwhile.
		swap := volume.SwapQuota{Target: ref.target, Old: old.Limits, New: limits}
		if err = swapChildren(ctx, ref.volume, swap); err == nil {
			err = commitAt(ctx, ref.volume, ref.path, ref.dir, swap)
		}
		if err == nil {
			err = swapChildren(ctx, ref.volume, swap)
		}
	}
	if err != nil {
		return api.Quota{}, err
	}
	return ref.get()
}

// swapChildren applies the change of an each-child quota to the subdirectories that have its old limits.
func swapChildren(ctx context.Context, v *member.Volume, c volume.SwapQuota) error {
	const parallel = 64 // so that the commands share their commits
	if c.Target.Kind != volume.QuotaEachChild || c.Old == (volume.Limits{}) || c.Old == c.New {
		return nil
	}
	var dirs []cluster.Ino
	v.View().Quotas(func(q *volume.Quota) {
		if q.Kind == volume.QuotaTree && q.Limits == c.Old && uint64(q.Dir) != c.Target.ID {
			dirs = append(dirs, q.Dir)
		}
	})
	var g errgroup.Group
	g.SetLimit(parallel)
	for _, dir := range dirs {
		if a, _ := v.View().Inode(dir); uint64(a.Parent) != c.Target.ID {
			continue
		}
		g.Go(func() error {
			err := v.Commit(ctx, volume.SwapQuota{Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(dir)}, Old: c.Old, New: c.New})
			if err == nil || errors.Is(err, cluster.ECONFLICT) || errors.Is(err, cluster.ESTALE) { // it was changed or removed meanwhile
				return nil
			}
			return fmt.Errorf("some subdirectories still have the old limits, so repeat the command: %w", err)
		})
	}
	return g.Wait()
}

// RemoveQuota removes a quota. It returns ENOENT if there is none.
func (svc *quotaService) RemoveQuota(ctx context.Context, req api.QuotaRequest) error {
	ref, err := svc.resolveQuota(ctx, req)
	if err != nil {
		return err
	}
	q, err := ref.get()
	switch {
	case err != nil:
		return err
	case q.Inherited:
		return cluster.ENOENT.Errorf("%s %d has only the default quota of %s: to exempt it, run `hawser quota set` with `--%[1]s %[2]d --size none`", q.Kind, q.ID, ref.path)
	case req.Kind.IsDefault():
		return ref.volume.Commit(ctx, volume.SwapDefaultQuota{Owners: ref.target.Kind})
	}
	return commitAt(ctx, ref.volume, ref.path, ref.dir, volume.RemoveQuota{Target: ref.target})
}

// Quotas lists the quotas at and below a path, ordered by path.
func (svc *quotaService) Quotas(ctx context.Context, name string) ([]api.Quota, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	volumes, prefix := svc.member.Volumes(), path.Clean("/"+name)
	if prefix != "/" {
		v, _, err := Lookup(ctx, svc.member, name)
		if err != nil {
			return nil, err
		}
		volumes, prefix = []*member.Volume{v}, prefix+"/"
	}
	list := []api.Quota{}
	for _, v := range volumes {
		if err := v.Sync(ctx); err != nil {
			return nil, err
		}
		list = append(list, volumeQuotas(v.View(), "/"+v.Name(), v.Now())...)
	}
	list = slices.DeleteFunc(list, func(q api.Quota) bool { return !strings.HasPrefix(q.Exact()+"/", prefix) })
	slices.SortStableFunc(list, func(a, b api.Quota) int { return cmp.Compare(a.Exact(), b.Exact()) })
	return list, nil
}

func volumeQuotas(v volume.View, root string, now cluster.Time) (list []api.Quota) {
	var (
		found []api.Quota
		dirs  []cluster.Ino
	)
	for _, kind := range []api.QuotaKind{api.QuotaEachUser, api.QuotaEachGroup} {
		if q, exists := describeDefault(v, kind); exists {
			found, dirs = append(found, q), append(dirs, cluster.RootIno)
		}
	}
	v.Quotas(func(stored *volume.Quota) {
		record := stored.At(now)
		for _, kind := range []volume.QuotaKind{record.Kind, volume.QuotaEachChild} {
			if q, exists := describeQuota(v, &record, kind); exists {
				found, dirs = append(found, q), append(dirs, cmp.Or(record.Dir, cluster.RootIno))
			}
		}
	})
	paths, pins := v.DirPaths(dirs), v.Junctions()
	for i, q := range found {
		if p, ok := paths[dirs[i]]; ok {
			q.FilePath, q.Covered = api.NewFilePath(root+p), isCovered(pins, p)
			list = append(list, q)
		}
	}
	return list
}

// DiskUsage returns the usage of a quota tree or of a whole volume.
func (svc *quotaService) DiskUsage(ctx context.Context, name string) (api.DiskUsage, error) {
	ref, err := svc.resolveQuota(ctx, api.QuotaRequest{FilePath: api.NewFilePath(name)})
	if err != nil {
		return api.DiskUsage{}, err
	}
	v := ref.volume.View()
	if q := v.Quota(ref.target); q.Dir != 0 {
		return api.DiskUsage{FilePath: api.NewFilePath(ref.path), Bytes: q.Used.Bytes, Files: q.Used.Inodes, Counting: v.Counting(&q)}, nil
	}
	if cluster.Ino(ref.target.ID) != cluster.RootIno {
		return api.DiskUsage{}, cluster.ENOENT.Errorf("%s is not a quota tree: scan it with `hawser du --scan`, or run `hawser quota set` on it without limits to track its usage", ref.path)
	}
	u := v.Usage()
	return api.DiskUsage{FilePath: api.NewFilePath(ref.path), Bytes: u.Bytes, Files: u.Inodes}, nil
}
