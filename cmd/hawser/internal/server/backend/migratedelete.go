package backend

import (
	"context"
	"fmt"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// deletionSettings returns how a pass uses the safety net.
func (svc *migrationService) deletionSettings(req *api.MigrationRequest) (s safety.Settings, _ error) {
	if req.Brake != 0 && !req.Delete {
		return s, cluster.EINVAL.Errorf("--brake is for a pass with --delete")
	}
	return safetySettings(req.Trash, svc.keep, req.Brake)
}

// PreviewMigration sends what a pass would copy, move, delete and report.
func (svc *migrationService) PreviewMigration(
	ctx context.Context, req api.MigrationRequest, found func(api.MigrationFinding),
) (p api.MigrationPreview, _ error) {
	name := path.Clean("/" + req.Exact())
	preview := func(v *member.Volume, spec migrate.Spec) (err error) {
		if spec.Node != "" && spec.Node != svc.member.Self() {
			return cluster.EINVAL.Errorf("node %s has the source: run the dry run there", spec.Node)
		}
		_, rest := splitVolume(name)
		spec.Root = inodeAt(v.View(), rest)
		if a, exists := v.View().Inode(spec.Root); exists && a.Type != cluster.TypeDirectory {
			return cluster.ENOTDIR
		}
		ctx, end := v.While(ctx)
		defer end()
		p.Preview, err = svc.migrations.DryRun(ctx, v, spec, req.Force, func(below string, f migrate.Finding) {
			found(findingAt(name, below, f))
		})
		return err
	}
	if err := svc.withPass(ctx, name, req, preview); err != nil {
		return p, fmt.Errorf("cannot migrate to %q: %w", name, err)
	}
	return p, nil
}
