package backend

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// Secure implements api.Securing.
func (b *Backend) Secure(ctx context.Context) ([]member.CertStatus, error) {
	if err := b.cfg.Member.Security().Convert(ctx); err != nil {
		return nil, err
	}
	return b.Certificates(ctx)
}

// Token implements api.Securing.
func (b *Backend) Token(ctx context.Context, req api.TokenRequest) (t api.Token, err error) {
	t.Token, t.Expires, err = b.cfg.Member.Security().Token(ctx, req.TTL, req.RevokeOthers)
	return t, err
}

// Certificates implements api.Securing.
func (b *Backend) Certificates(ctx context.Context) ([]member.CertStatus, error) {
	return b.cfg.Member.Security().Certificates(ctx)
}

// RenewCertificates implements api.Securing.
func (b *Backend) RenewCertificates(ctx context.Context) ([]member.CertStatus, error) {
	return b.cfg.Member.Security().Renew(ctx)
}
