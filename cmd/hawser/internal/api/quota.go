package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/hawserfs/hawser/cluster"
)

// Quotas is the part of a Backend that manages quotas. SetQuota does not wait for existing
// files to be counted. Quota and RemoveQuota fail with ENOENT if there is no such quota.
type Quotas interface {
	Quota(ctx context.Context, req QuotaRequest) (Quota, error)
	SetQuota(ctx context.Context, req QuotaRequest) (Quota, error)
	RemoveQuota(ctx context.Context, req QuotaRequest) error
	Quotas(ctx context.Context, path string) ([]Quota, error)
	DiskUsage(ctx context.Context, path string) (DiskUsage, error)
}

// A QuotaKind says what a quota applies to.
type QuotaKind string

// The kinds of quotas.
const (
	QuotaTree      QuotaKind = "tree"       // a directory tree or a volume
	QuotaEachChild QuotaKind = "each-child" // the limits that new subdirectories get
	QuotaUser      QuotaKind = "user"
	QuotaGroup     QuotaKind = "group"
)

// A QuotaState compares a quota's usage with its limits.
type QuotaState string

// The states of a quota.
const (
	QuotaOK       QuotaState = "ok"
	QuotaOverSoft QuotaState = "over-soft-limit"
	QuotaFull     QuotaState = "full"
)

// A QuotaRequest selects a quota. In SetQuota, a nil limit stays as it is, and 0 removes it.
type QuotaRequest struct {
	Path      string    `json:"path"`           // of the volume, for a user or group
	Kind      QuotaKind `json:"kind,omitempty"` // default: QuotaTree
	ID        uint32    `json:"id,omitempty"`   // of the user or group
	Size      *uint64   `json:"size,omitempty"`
	Files     *uint64   `json:"files,omitempty"`
	SoftSize  *uint64   `json:"soft_size,omitempty"`
	SoftFiles *uint64   `json:"soft_files,omitempty"`
}

// A Quota describes limits, of which 0 means none, and their usage. Files include
// directories. For QuotaEachChild, the usage is that of the whole tree.
type Quota struct {
	Path      string     `json:"path"`
	Kind      QuotaKind  `json:"kind"`
	ID        uint32     `json:"id"`
	Size      uint64     `json:"size"`
	Files     uint64     `json:"files"`
	SoftSize  uint64     `json:"soft_size"`
	SoftFiles uint64     `json:"soft_files"`
	UsedBytes uint64     `json:"used_bytes"`
	UsedFiles uint64     `json:"used_files"`
	Counting  bool       `json:"counting"` // the usage is incomplete
	State     QuotaState `json:"state"`
}

// DiskUsage is the usage of a tree that has counters.
type DiskUsage struct {
	Path     string `json:"path"`
	Bytes    uint64 `json:"bytes"`
	Files    uint64 `json:"files"`
	Counting bool   `json:"counting"` // the usage is incomplete
}

func (r *QuotaRequest) extend() (extended, *string) {
	type fields QuotaRequest
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(r)}, &r.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (r QuotaRequest) MarshalJSON() ([]byte, error) { return marshalPath(&r) }

func (q *Quota) extend() (extended, *string) {
	type fields Quota
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(q)}, &q.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (q Quota) MarshalJSON() ([]byte, error) { return marshalPath(&q) }

func (u *DiskUsage) extend() (extended, *string) {
	type fields DiskUsage
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(u)}, &u.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (u DiskUsage) MarshalJSON() ([]byte, error) { return marshalPath(&u) }

// UnmarshalJSON restores the path of a quota in a list.
func (q *Quota) UnmarshalJSON(b []byte) error { return decode(json.NewDecoder(bytes.NewReader(b)), q) }

func quotaRoutes(mux *http.ServeMux, b Quotas) {
	mux.HandleFunc("GET /v1/quota", func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		id, err := strconv.ParseUint(cmp.Or(query.Get("id"), "0"), 10, 32)
		if err != nil {
			answer(w, nil, cluster.EINVAL.Errorf("%q is not a user or group id", query.Get("id")))
			return
		}
		q, err := b.Quota(r.Context(), QuotaRequest{Path: query.Get("path"), Kind: QuotaKind(query.Get("kind")), ID: uint32(id)})
		answer(w, q, err)
	})
	mux.HandleFunc("PUT /v1/quota", func(w http.ResponseWriter, r *http.Request) {
		var q Quota
		req, err := read[QuotaRequest](w, r)
		if err == nil {
			q, err = b.SetQuota(r.Context(), req)
		}
		answer(w, q, err)
	})
	mux.HandleFunc("POST /v1/quota/remove", done(b.RemoveQuota))
	mux.HandleFunc("GET /v1/quotas", func(w http.ResponseWriter, r *http.Request) {
		list, err := b.Quotas(r.Context(), r.URL.Query().Get("path"))
		answer(w, list, err)
	})
	mux.HandleFunc("GET /v1/usage", func(w http.ResponseWriter, r *http.Request) {
		u, err := b.DiskUsage(r.Context(), r.URL.Query().Get("path"))
		answer(w, u, err)
	})
}

// Quota returns one quota.
func (c *Client) Quota(ctx context.Context, req QuotaRequest) (q Quota, err error) {
	query := url.Values{"path": {req.Path}, "kind": {string(req.Kind)}, "id": {strconv.FormatUint(uint64(req.ID), 10)}}
	err = c.do(ctx, http.MethodGet, "/v1/quota?"+query.Encode(), nil, &q)
	return q, err
}

// SetQuota creates a quota or changes its limits.
func (c *Client) SetQuota(ctx context.Context, req QuotaRequest) (q Quota, err error) {
	err = c.do(ctx, http.MethodPut, "/v1/quota", req, &q)
	return q, err
}

// RemoveQuota removes a quota.
func (c *Client) RemoveQuota(ctx context.Context, req QuotaRequest) error {
	return c.do(ctx, http.MethodPost, "/v1/quota/remove", req, nil)
}

// Quotas returns the quotas at and below path, or all of them if it is empty.
func (c *Client) Quotas(ctx context.Context, path string) (list []Quota, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/quotas?path="+url.QueryEscape(path), nil, &list)
	return list, err
}

// DiskUsage returns the usage of a volume or a quota tree.
func (c *Client) DiskUsage(ctx context.Context, path string) (u DiskUsage, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/usage?path="+url.QueryEscape(path), nil, &u)
	return u, err
}
