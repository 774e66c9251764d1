package backend

import (
	"context"
	"fmt"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/wait"
)

// BeginImport starts or refreshes the import of a remote's objects into a directory.
func (svc *datasetService) BeginImport(ctx context.Context, req api.ImportRequest) (api.Dataset, error) {
	name := path.Clean("/" + req.Exact())
	if err := svc.beginImport(ctx, name, req); err != nil {
		return api.Dataset{}, fmt.Errorf("cannot import to %q: %w", name, err)
	}
	return svc.Dataset(ctx, name)
}

func (svc *datasetService) beginImport(ctx context.Context, name string, req api.ImportRequest) error {
	vol, rest := splitVolume(name)
	v, _, err := Lookup(ctx, svc.member, "/"+vol)
	if err != nil {
		return err
	}
	r, prefix, err := svc.remotes.Resolve(req.Source)
	if err != nil {
		return err
	}
	spec := importer.Spec{Remote: r.ID, Prefix: prefix, URL: r.URL() + prefix, Path: bytename.Escape(name), Copy: req.Copy, Verify: req.Verify}
	if len(spec.Path) > volume.MaxSealPath {
		return cluster.EINVAL.Errorf("the path of a dataset is limited to %d bytes", volume.MaxSealPath)
	}
	if spec.Settings, err = safetySettings(req.Trash, svc.keep, req.Brake); err != nil {
		return err
	}
	if err := svc.checkImportSource(ctx, spec); err != nil {
		return err
	}
	if spec.Root, err = importer.MakeRoot(ctx, v, rest); err != nil {
		return err
	}
	return importer.Begin(ctx, v, spec, req.Refresh)
}

func (svc *datasetService) checkImportSource(ctx context.Context, spec importer.Spec) error {
	store, err := svc.remotes.Open(spec.Remote)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, remoteTestTimeout)
	defer cancel()
	return importer.CheckSource(ctx, store, spec)
}

// CancelImport stops the import into a directory. Unless the request is confirmed, the
// deletions that lifecycle rules can then make wait for a grace period.
func (svc *datasetService) CancelImport(ctx context.Context, req api.CancelImportRequest) (api.Dataset, error) {
	v, a, err := Lookup(ctx, svc.member, req.Exact())
	if err == nil {
		err = liftWithGrace(ctx, v, lifecycle.Cancelling(v.View(), a.Ino), req.Confirmed, func() error {
			return importer.Cancel(ctx, v, a.Ino, wait.Sleep)
		})
	}
	if err != nil {
		return api.Dataset{}, err
	}
	return svc.Dataset(ctx, req.Exact())
}

// PreviewCancelImport lists what lifecycle rules could delete if an import were cancelled.
func (svc *datasetService) PreviewCancelImport(ctx context.Context, name string) ([]api.Exposure, error) {
	v, a, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return nil, err
	}
	return previewLift(ctx, v, lifecycle.Cancelling(v.View(), a.Ino)), nil
}

// describeImport returns the import into a directory, or nil.
func (svc *datasetService) describeImport(v volume.View, dir cluster.Ino) *api.Import {
	x, ok := importer.Find(v, dir)
	if !ok {
		return nil
	}
	r, err := svc.member.Registry()
	paused := v.DeletionGuard(x.Job.JobKey).Paused || err == nil && r.DeletionsPaused()
	return &api.Import{
		Source: x.URL, Phase: x.Phase, Cancelled: !x.Active() && x.Phase != importer.Done, Copy: x.Copy, Refresh: x.Pass > 1,
		Verify: x.Verify || x.Copy, Counts: x.Counts, Error: x.Job.Error, Failures: x.Job.Failures, Waiting: x.Waiting(v),
		Paused: paused && x.Active() && x.Phase == importer.Pruning,
	}
}
