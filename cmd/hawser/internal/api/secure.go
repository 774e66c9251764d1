package api

import (
	"context"
	"net/http"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
)

// TokenRequest creates a join token.
type TokenRequest struct {
	TTL          time.Duration `json:"ttl_ns"`
	RevokeOthers bool          `json:"revoke_others,omitempty"`
}

// A Token lets nodes join a secure cluster. It must not be logged.
type Token struct {
	Token   string    `json:"token"`
	Expires time.Time `json:"expires"`
}

// Securing is the optional part of a Backend that manages authentication between nodes.
type Securing interface {
	Secure(ctx context.Context) ([]member.CertStatus, error)
	Token(ctx context.Context, req TokenRequest) (Token, error)
	Certificates(ctx context.Context) ([]member.CertStatus, error)
	RenewCertificates(ctx context.Context) ([]member.CertStatus, error)
}

func secureRoutes(mux *http.ServeMux, b Securing) {
	certs := func(do func(context.Context) ([]member.CertStatus, error)) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			list, err := do(r.Context())
			answer(w, list, err)
		}
	}
	mux.HandleFunc("POST /v1/cluster/secure", certs(b.Secure))
	mux.HandleFunc("GET /v1/certs", certs(b.Certificates))
	mux.HandleFunc("POST /v1/certs/renew", certs(b.RenewCertificates))
	mux.HandleFunc("POST /v1/cluster/token", func(w http.ResponseWriter, r *http.Request) {
		req, err := read[TokenRequest](w, r)
		var t Token
		if err == nil {
			t, err = b.Token(r.Context(), req)
		}
		answer(w, t, err)
	})
}

// Secure converts an open cluster and returns the nodes' certificates.
func (c *Client) Secure(ctx context.Context) (list []member.CertStatus, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/cluster/secure", nil, &list)
	return list, err
}

// Token creates a join token.
func (c *Client) Token(ctx context.Context, req TokenRequest) (t Token, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/cluster/token", req, &t)
	return t, err
}

// Certificates returns the nodes' certificates.
func (c *Client) Certificates(ctx context.Context) (list []member.CertStatus, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/certs", nil, &list)
	return list, err
}

// RenewCertificates renews and returns the nodes' certificates.
func (c *Client) RenewCertificates(ctx context.Context) (list []member.CertStatus, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/certs/renew", nil, &list)
	return list, err
}
