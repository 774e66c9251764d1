package backend

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/internal/bytename"
)

// maxMigrationPath bounds the source and the destination of a migration, in bytes.
const maxMigrationPath = 2048

// A migrationService starts and follows migrations.
type migrationService struct {
	member     *member.Node
	migrations *jobs.Migrations
	keep       time.Duration // the default time in the trash
}

// BeginMigration starts a pass.
func (svc *migrationService) BeginMigration(ctx context.Context, req api.MigrationRequest) (api.Migration, error) {
	name := path.Clean("/" + req.Exact())
	begin := func(v *member.Volume, spec migrate.Spec) error {
		_, rest := splitVolume(name)
		parents, err := svc.missingParents(ctx, v, &spec, rest)
		if err != nil {
			return err
		}
		if spec.Root, err = importer.MakeRoot(ctx, v, rest, parents...); err != nil {
			return err
		}
		return migrate.Begin(ctx, v, spec, req.Force)
	}
	if err := svc.withPass(ctx, name, req, begin); err != nil {
		return api.Migration{}, fmt.Errorf("cannot migrate to %q: %w", name, err)
	}
	return svc.Migration(ctx, name)
}

// missingParents returns the attributes for the parents that a destination lacks: those of the directories above the source.
// If one of those cannot be examined, it may keep anybody out, so the remaining parents admit only root.
func (svc *migrationService) missingParents(ctx context.Context, v *member.Volume, spec *migrate.Spec, name string) ([]cluster.SetAttr, error) {
	_, missing := descend(v.View(), cluster.RootIno, strings.FieldsFunc(name, func(r rune) bool { return r == '/' }))
	if len(missing) < 2 {
		return nil, nil
	}
	parents, err := svc.migrations.Parents(ctx, v, cmp.Or(spec.Node, svc.member.Self()), spec.Location, len(missing)-1)
	if err != nil {
		return nil, fmt.Errorf("cannot copy the directories above the source: %w; create the destination's parent first", err)
	}
	attrs, err := spec.ParentAttrs(parents)
	if above := strings.Count(spec.Directory(), "/") - 1; len(parents) < above {
		closed := cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o700}
		attrs = append(attrs, slices.Repeat([]cluster.SetAttr{closed}, len(missing)-1-len(parents))...)
	}
	return attrs, err
}

// withPass checks a request and examines its source. It calls use with the spec, which lacks its Root.
func (svc *migrationService) withPass(
	ctx context.Context, name string, req api.MigrationRequest, use func(*member.Volume, migrate.Spec) error,
) error {
	if err := cmp.Or(checkMigration(name, &req), req.Check()); err != nil {
		return err
	}
	vol, rest := splitVolume(name)
	v, _, err := Lookup(ctx, svc.member, "/"+vol)
	if err != nil {
		return err
	}
	spec := migrate.Spec{Location: req.Location, Path: bytename.Escape(name), Options: req.Options}
	if spec.Settings, err = svc.deletionSettings(&req); err != nil {
		return err
	}
	last, _ := migrate.Find(v.View(), inodeAt(v.View(), rest))
	if req.DropRate {
		last.Rate = 0
	}
	if err := spec.Inherit(&last.Spec, req.DropExclude); err != nil {
		return err
	}
	if err := last.CheckList(&spec); err != nil {
		return err
	}
	if req.IsNFS() {
		// Falling back to an older version would drop the extended attributes that earlier passes have copied.
		if spec.Source = strings.TrimRight(req.Source, "/"); spec.Source == last.Source {
			spec.Version = cmp.Or(req.Version, last.Version)
		}
	} else {
		spec.Source, spec.Node = path.Clean(req.Source), cmp.Or(cluster.NodeID(req.Node), last.Node, svc.member.Self())
		if req.Node == "" && last.Node == "" && api.Relayed(ctx) { // this node's directory of that name may be another
			return cluster.EINVAL.Errorf("only a node that serves volume %s can read a local source: run the command on one, or name it with --node", vol)
		}
	}
	found, err := svc.migrations.Examine(ctx, v, cmp.Or(spec.Node, svc.member.Self()), spec.Location)
	if err != nil {
		return err
	}
	spec.Version, spec.Fingerprint, spec.Origin = found.Version, found.Root, found.Origin
	return use(v, spec)
}

func checkMigration(name string, req *api.MigrationRequest) error {
	switch {
	case max(len(name), len(req.Source)) > maxMigrationPath:
		return cluster.EINVAL.Errorf("the source and the path are limited to %d bytes", maxMigrationPath)
	case !req.IsNFS() && !path.IsAbs(req.Source), strings.ContainsRune(req.Source, utf8.RuneError):
		return cluster.EINVAL.Errorf("the source is %q: it must be an absolute directory or nfs://HOST/EXPORT, in UTF-8", req.Source)
	case req.IsNFS() && req.Node != "":
		return cluster.EINVAL.Errorf("--node is for a local source: all nodes of the volume read an NFS source")
	case !req.IsNFS() && req.Version != "":
		return cluster.EINVAL.Errorf("--nfs-version is for an nfs:// source")
	}
	return nil
}

func (svc *migrationService) find(ctx context.Context, name string) (*member.Volume, migrate.Migration, error) {
	v, a, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return nil, migrate.Migration{}, err
	}
	x, ok := migrate.Find(v.View(), a.Ino)
	if !ok {
		return nil, x, cluster.ENOENT.Errorf("%s is not the destination of a migration: see `hawser migrate list`", bytename.Path(name))
	}
	return v, x, nil
}

// AddToMigrationList stores a part of the list of changes that a pass waits for.
func (svc *migrationService) AddToMigrationList(ctx context.Context, req api.MigrationListPart) (api.Migration, error) {
	v, x, err := svc.find(ctx, req.Exact())
	if err == nil {
		err = migrate.AddToList(ctx, v, x.Root, req.Pass, req.Paths, req.Last)
	}
	if err != nil {
		return api.Migration{}, err
	}
	return svc.Migration(ctx, req.Exact())
}

// Migration describes the migration into a directory.
func (svc *migrationService) Migration(ctx context.Context, name string) (api.Migration, error) {
	v, x, err := svc.find(ctx, name)
	if err != nil {
		return api.Migration{}, err
	}
	return svc.describe(v, path.Clean("/"+name), &x), nil
}

// Migrations lists the migrations of all volumes.
func (svc *migrationService) Migrations(ctx context.Context) ([]api.Migration, error) {
	list := []api.Migration{}
	for _, v := range liveVolumes(svc.member) {
		if err := whileInVolume(ctx, v, v.Sync); err != nil {
			return nil, err
		}
		all := migrate.All(v.View())
		roots := make([]cluster.Ino, len(all))
		for i := range all {
			roots[i] = all[i].Root
		}
		paths := v.View().DirPaths(roots)
		for i := range all {
			if dir, exists := paths[all[i].Root]; exists {
				list = append(list, svc.describe(v, path.Join("/", v.Name(), dir), &all[i]))
			}
		}
	}
	slices.SortFunc(list, func(a, b api.Migration) int { return cmp.Compare(a.Path, b.Path) })
	return list, nil
}

func (svc *migrationService) describe(v *member.Volume, name string, x *migrate.Migration) api.Migration {
	m := api.Migration{
		Location: x.Location, FilePath: api.NewFilePath(name), Node: string(x.Node), Options: x.Options, Pass: x.Pass,
		Started: time.Unix(0, int64(x.Started)), AsOf: time.Unix(0, int64(x.Job.Updated)), Totals: x.Totals, Work: x.Work,
		Error: cmp.Or(svc.migrations.Stalled(v, x), x.Job.Error), Failures: x.Job.Failures, Settings: x.Settings,
		EarlierPatterns: len(x.Exclude) > 0 && !x.RsyncPatterns,
	}
	if x.Active() {
		m.Waiting = x.Waiting
	}
	switch {
	case m.Waiting > 0 && v.View().DeletionGuard(x.Job.JobKey).IsHeld():
		m.State = api.MigrationHeld
	case x.Active() && m.Error != "":
		m.State = api.MigrationRetrying
	case x.Active():
		m.State = api.MigrationRunning
	case x.Phase == migrate.Done && x.Outstanding() > 0:
		m.State = api.MigrationIncomplete
	case x.Phase == migrate.Done:
		m.State = api.MigrationDone
	case x.Job.State == volume.JobFailed:
		m.State = api.MigrationFailed
	default:
		m.State = api.MigrationCancelled
	}
	return m
}

// MigrationReport sends what the latest pass of a migration has found so far.
func (svc *migrationService) MigrationReport(ctx context.Context, req api.MigrationRef, found func(api.MigrationFinding)) (api.Migration, error) {
	name := path.Clean("/" + req.Exact())
	v, x, err := svc.find(ctx, name)
	if err != nil {
		return api.Migration{}, err
	}
	err = x.Report(ctx, v.View(), func(below string, f migrate.Finding) {
		found(findingAt(name, below, f))
	})
	return svc.describe(v, name, &x), err
}

// findingAt gives a finding its whole path. That may have a name which the volume has refused, so it is not cleaned.
func findingAt(root, below string, f migrate.Finding) api.MigrationFinding {
	if below != "." {
		root += "/" + below
	}
	return api.MigrationFinding{FilePath: api.NewFilePath(root), Finding: f}
}

// CancelMigration stops a pass, or dismisses one that has failed.
func (svc *migrationService) CancelMigration(ctx context.Context, req api.MigrationRef) (api.Migration, error) {
	v, x, err := svc.find(ctx, req.Exact())
	if err == nil {
		_, err = migrate.Cancel(ctx, v, x.Root)
	}
	if err != nil {
		return api.Migration{}, err
	}
	return svc.Migration(ctx, req.Exact())
}

// ForgetMigration deletes the record and the report of a migration. Its files stay. It returns the last pass.
func (svc *migrationService) ForgetMigration(ctx context.Context, req api.MigrationRef) (api.Migration, error) {
	v, x, err := svc.find(ctx, req.Exact())
	switch {
	case err != nil:
		return api.Migration{}, err
	case x.Active():
		return api.Migration{}, cluster.ECONFLICT.Errorf("the migration to %s is running: wait for it, or run `hawser migrate cancel` first",
			bytename.Path(req.Path))
	}
	return svc.describe(v, path.Clean("/"+req.Exact()), &x), migrate.Forget(ctx, v, x.Root)
}
