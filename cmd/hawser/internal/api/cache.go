package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/internal/bytename"
)

// A Caching backend controls the nodes' data caches.
type Caching interface {
	// Caches returns the cache usage of every node with the nfs role.
	Caches(ctx context.Context) ([]NodeCache, error)
	// Warm executes req and returns each node's result. It never calls progress concurrently.
	Warm(ctx context.Context, req WarmRequest, progress func(WarmResult)) ([]WarmResult, error)
}

// A NodeCache is the usage of a node's caches.
type NodeCache struct {
	Node cluster.NodeID `json:"node"`
	warm.Tiers
	Error string `json:"error,omitempty"`
}

// A WarmRequest preloads or unpins the files at or below Path.
type WarmRequest struct {
	Path  string        `json:"path"`            // empty with Unpin: everything
	Nodes []string      `json:"nodes,omitempty"` // empty: all with the nfs role
	Pin   bool          `json:"pin,omitempty"`
	TTL   time.Duration `json:"ttl_ns,omitempty"` // pins for this long
	Unpin bool          `json:"unpin,omitempty"`
}

func (r *WarmRequest) extend() (extended, *string) {
	type fields WarmRequest
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(r)}, &r.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (r WarmRequest) MarshalJSON() ([]byte, error) { return marshalPath(&r) }

// A WarmResult is what one node has completed of a WarmRequest.
type WarmResult struct {
	NodeCache
	warm.Counts
}

// A warmEvent is one line of the response. One of its fields is set.
type warmEvent struct {
	Progress *WarmResult  `json:"progress,omitempty"`
	Done     []WarmResult `json:"done,omitempty"`
	Error    string       `json:"error,omitempty"`
}

func cacheRoutes(mux *http.ServeMux, b Caching) {
	mux.HandleFunc("GET /v1/cache", func(w http.ResponseWriter, r *http.Request) {
		list, err := b.Caches(r.Context())
		answer(w, list, err)
	})
	mux.HandleFunc("POST /v1/cache/warm", func(w http.ResponseWriter, r *http.Request) {
		req, err := read[WarmRequest](w, r)
		if err != nil {
			answer(w, nil, err)
			return
		}
		w.Header().Set("Content-Type", "application/x-ndjson")
		out, flush := json.NewEncoder(w), http.NewResponseController(w)
		send := func(e warmEvent) {
			// A disconnect cancels the request's context.
			_ = out.Encode(e)
			_ = flush.Flush()
		}
		results, err := b.Warm(r.Context(), req, func(p WarmResult) { send(warmEvent{Progress: &p}) })
		if err != nil {
			send(warmEvent{Error: bytename.Escape(err.Error())})
			return
		}
		send(warmEvent{Done: results})
	})
}

// Caches returns the cache usage of every node with the nfs role.
func (c *Client) Caches(ctx context.Context) (list []NodeCache, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/cache", nil, &list)
	return list, err
}

// Warm executes req and returns each node's result.
func (c *Client) Warm(ctx context.Context, req WarmRequest, progress func(WarmResult)) ([]WarmResult, error) {
	body, err := c.send(ctx, http.MethodPost, "/v1/cache/warm", req)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	for lines := json.NewDecoder(body); ; {
		var e warmEvent
		switch err := lines.Decode(&e); {
		case ctx.Err() != nil:
			return nil, fmt.Errorf("interrupted (%w): repeat the command to resume", ctx.Err())
		case err != nil:
			return nil, fmt.Errorf("lost the connection to the server (%w): repeat the command to resume", err)
		case e.Error != "":
			return nil, errors.New(e.Error)
		case e.Progress == nil:
			return e.Done, nil
		}
		progress(*e.Progress)
	}
}
