package backend

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// Secure converts an open cluster to TLS, and returns the nodes' certificates.
func (b *Backend) Secure(ctx context.Context) ([]member.CertStatus, error) {
	if err := b.cfg.Member.Security().Convert(ctx); err != nil {
		return nil, err
	}
	return b.Certificates(ctx)
}

// Token returns a token with which nodes can join a secure cluster.
func (b *Backend) Token(ctx context.Context, req api.TokenRequest) (t api.Token, err error) {
	t.Token, t.Expires, err = b.cfg.Member.Security().Token(ctx, req.TTL, req.RevokeOthers)
	return t, err
}

// Certificates asks every node for its certificate.
func (b *Backend) Certificates(ctx context.Context) ([]member.CertStatus, error) {
	return b.cfg.Member.Security().Certificates(ctx)
}

// RenewCertificates makes every reachable node renew its certificate, and returns the results.
func (b *Backend) RenewCertificates(ctx context.Context) ([]member.CertStatus, error) {
	return b.cfg.Member.Security().Renew(ctx)
}
