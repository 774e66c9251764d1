package api

import (
	"context"
	"net/http"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/monitor"
)

func hostRoutes(mux *http.ServeMux, m *monitor.Monitor) {
	mux.HandleFunc("GET /v1/hosts", func(w http.ResponseWriter, r *http.Request) { answer(w, m.Hosts(r.Context()), nil) })
}

// Hosts returns each node's version, clock offset and limits.
func (c *Client) Hosts(ctx context.Context) (hosts []monitor.Host, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/hosts", nil, &hosts)
	return hosts, err
}
