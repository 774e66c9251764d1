package migrate

import (
	"context"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/acl"
)

// adapted returns a file whose Details, and those of all that it opens, are those of the copies.
// They have the mapped ids.
func (w *worker) adapted(f source.File) source.File { return adaptedFile{f, w} }

type adaptedFile struct {
	source.File
	w *worker
}

func (f adaptedFile) Open(ctx context.Context, e *source.Entry) (source.File, error) {
	file, err := f.File.Open(ctx, e)
	if err != nil {
		return nil, err
	}
	return adaptedFile{file, f.w}, nil
}

func (f adaptedFile) Details(ctx context.Context) (source.Details, error) {
	d, err := f.File.Details(ctx)
	if err == nil && f.w.MapsIDs() {
		err = acl.MapIDs(&d.Attr, f.w.translateID)
	}
	return d, err
}
