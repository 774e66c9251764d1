package api

import (
	"context"
	"net/http"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
)

// Importing is the part of a Backend that imports buckets. Sealing.Dataset reports the progress.
type Importing interface {
	BeginImport(context.Context, ImportRequest) (Dataset, error)
	CancelImport(context.Context, FilePath) (Dataset, error)
}

// An ImportRequest starts, resumes or refreshes an import.
type ImportRequest struct {
	Source string `json:"source"` // s3://BUCKET/PREFIX or REMOTE:PREFIX
	FilePath
	Copy    bool `json:"copy,omitempty"`
	Verify  bool `json:"verify,omitempty"`
	Refresh bool `json:"refresh,omitempty"`
}

// An Import describes the latest import into a directory.
type Import struct {
	Source    string         `json:"source"`
	Phase     importer.Phase `json:"phase"`
	Cancelled bool           `json:"cancelled,omitempty"`
	Copy      bool           `json:"copy"`
	Verify    bool           `json:"verify"`
	Refresh   bool           `json:"refresh"`
	importer.Counts
	Error    string `json:"last_error,omitempty"`
	Failures uint32 `json:"failures,omitempty"` // attempts since the last progress
}

func importRoutes(mux *http.ServeMux, b Importing) {
	mux.HandleFunc("POST /v1/dataset/import", result(b.BeginImport))
	mux.HandleFunc("POST /v1/dataset/cancel", result(b.CancelImport))
}

// BeginImport starts an import.
func (c *Client) BeginImport(ctx context.Context, req ImportRequest) (d Dataset, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/dataset/import", req, &d)
	return d, err
}

// CancelImport stops the import into path.
func (c *Client) CancelImport(ctx context.Context, path string) (d Dataset, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/dataset/cancel", NewFilePath(path), &d)
	return d, err
}
