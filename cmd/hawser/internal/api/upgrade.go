package api

import (
	"context"
	"net/http"

	"github.com/hawserfs/hawser/cluster/member"
)

// Upgrading is the part of a Backend that manages the cluster's feature level.
type Upgrading interface {
	UpgradeStatus(ctx context.Context) (member.UpgradeStatus, error)
	FinishUpgrade(ctx context.Context) (member.UpgradeStatus, error)
}

func upgradeRoutes(mux *http.ServeMux, b Upgrading) {
	mux.HandleFunc("GET /v1/upgrade", func(w http.ResponseWriter, r *http.Request) {
		s, err := b.UpgradeStatus(r.Context())
		answer(w, s, err)
	})
	mux.HandleFunc("POST /v1/upgrade/finish", func(w http.ResponseWriter, r *http.Request) {
		s, err := b.FinishUpgrade(r.Context())
		answer(w, s, err)
	})
}

// UpgradeStatus returns the feature levels of the cluster and its nodes.
func (c *Client) UpgradeStatus(ctx context.Context) (s member.UpgradeStatus, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/upgrade", nil, &s)
	return s, err
}

// FinishUpgrade raises the cluster to the newest feature level.
func (c *Client) FinishUpgrade(ctx context.Context) (s member.UpgradeStatus, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/upgrade/finish", nil, &s)
	return s, err
}
