package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// Sealing is the part of a Backend that manages sealed datasets. Seal and Unseal only
// start the work; Dataset reports its progress.
type Sealing interface {
	Dataset(ctx context.Context, path string) (Dataset, error)
	Seal(ctx context.Context, path string) (Dataset, error)
	Unseal(ctx context.Context, path string) (Dataset, error)
}

// A DatasetState says whether a path is sealed.
type DatasetState string

// The states of a Dataset.
const (
	DatasetWritable  DatasetState = "writable"
	DatasetSealing   DatasetState = "sealing"
	DatasetSealed    DatasetState = "sealed"
	DatasetUnsealing DatasetState = "unsealing"
	DatasetFailed    DatasetState = "failed" // sealing failed; the tree is writable
)

// A Dataset describes the seal that covers a path.
type Dataset struct {
	Path        string       `json:"path"`
	State       DatasetState `json:"state"`
	ID          uint64       `json:"id,omitempty"`   // of the seal, unique in the volume
	Root        string       `json:"root,omitempty"` // the path that was sealed, for display
	Since       time.Time    `json:"since,omitzero"`
	Files       uint64       `json:"files"` // sealed so far
	Directories uint64       `json:"directories"`
	Bytes       uint64       `json:"bytes"`
	// Reason says what the operation is waiting for, or why it failed.
	Reason      string           `json:"reason,omitempty"`
	Unconfirmed []cluster.NodeID `json:"unconfirmed,omitempty"`
	// Import is set if the path is the root of an import.
	Import *Import `json:"import,omitempty"`
	// Caches is set only in the output of `hawser dataset status`.
	Caches []NodeCache `json:"caches,omitempty"`
}

func (d *Dataset) extend() (extended, *string) {
	type fields Dataset
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(d)}, &d.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (d Dataset) MarshalJSON() ([]byte, error) { return marshalPath(&d) }

func sealRoutes(mux *http.ServeMux, b Sealing) {
	byPath := func(do func(context.Context, string) (Dataset, error)) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			d, err := do(r.Context(), r.URL.Query().Get("path"))
			answer(w, d, err)
		}
	}
	mux.HandleFunc("GET /v1/dataset", byPath(b.Dataset))
	mux.HandleFunc("POST /v1/dataset/seal", byPath(b.Seal))
	mux.HandleFunc("POST /v1/dataset/unseal", byPath(b.Unseal))
}

// Dataset returns the state of the seal that covers path.
func (c *Client) Dataset(ctx context.Context, path string) (d Dataset, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/dataset?path="+url.QueryEscape(path), nil, &d)
	return d, err
}

// Seal starts to seal the tree at path.
func (c *Client) Seal(ctx context.Context, path string) (d Dataset, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/dataset/seal?path="+url.QueryEscape(path), nil, &d)
	return d, err
}

// Unseal starts to unseal the tree at path.
func (c *Client) Unseal(ctx context.Context, path string) (d Dataset, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/dataset/unseal?path="+url.QueryEscape(path), nil, &d)
	return d, err
}
