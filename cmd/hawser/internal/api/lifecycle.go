package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
)

// Lifecycles is the part of a Backend that manages lifecycle rules.
type Lifecycles interface {
	// LifecycleRules lists the rules of the directory at a path, or all if it is empty.
	LifecycleRules(ctx context.Context, path string) ([]LifecycleStatus, error)
	SetLifecycleRule(context.Context, LifecycleRule) (LifecycleRule, error)
	RemoveLifecycleRule(context.Context, LifecycleRule) (LifecycleRule, error)
	PreviewLifecycleRule(context.Context, LifecycleRule) (LifecyclePreview, error)
}

// A LifecycleRule is identified by its Path and Match.
type LifecycleRule struct {
	Path string `json:"path"`
	lifecycle.Rule
}

// A LifecycleStatus is a rule and what it has done.
type LifecycleStatus struct {
	LifecycleRule
	lifecycle.Status
	Error string `json:"last_error,omitempty"`
}

// A LifecyclePreview lists what a rule would do now, newest entry first.
type LifecyclePreview struct {
	LifecycleRule
	Missing bool              `json:"missing,omitempty"` // the directory does not exist
	Entries []lifecycle.Entry `json:"entries"`
}

// Deletions counts the entries that the rule would delete.
func (p *LifecyclePreview) Deletions() (entries int, bytes uint64) {
	for _, e := range p.Entries {
		if e.Delete {
			entries, bytes = entries+1, bytes+e.Bytes
		}
	}
	return entries, bytes
}

func lifecycleRoutes(mux *http.ServeMux, b Lifecycles) {
	mux.HandleFunc("GET /v1/lifecycle", func(w http.ResponseWriter, r *http.Request) {
		list, err := b.LifecycleRules(r.Context(), r.URL.Query().Get("path"))
		answer(w, list, err)
	})
	mux.HandleFunc("POST /v1/lifecycle", result(b.SetLifecycleRule))
	mux.HandleFunc("POST /v1/lifecycle/remove", result(b.RemoveLifecycleRule))
	mux.HandleFunc("POST /v1/lifecycle/preview", result(b.PreviewLifecycleRule))
}

// LifecycleRules lists the rules of a directory, or all if path is empty.
func (c *Client) LifecycleRules(ctx context.Context, path string) (list []LifecycleStatus, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/lifecycle?path="+url.QueryEscape(path), nil, &list)
	return list, err
}

// SetLifecycleRule creates or replaces a rule.
func (c *Client) SetLifecycleRule(ctx context.Context, r LifecycleRule) (set LifecycleRule, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/lifecycle", r, &set)
	return set, err
}

// RemoveLifecycleRule removes a rule and returns it.
func (c *Client) RemoveLifecycleRule(ctx context.Context, r LifecycleRule) (old LifecycleRule, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/lifecycle/remove", r, &old)
	return old, err
}

// PreviewLifecycleRule validates a rule and returns what it would do. It changes nothing.
func (c *Client) PreviewLifecycleRule(ctx context.Context, r LifecycleRule) (p LifecyclePreview, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/lifecycle/preview", r, &p)
	return p, err
}
