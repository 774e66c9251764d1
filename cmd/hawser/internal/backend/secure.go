package backend

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/admin"
)

var _ admin.Securing = (*Backend)(nil)

// Secure implements admin.Securing.
func (b *Backend) Secure(ctx context.Context) ([]member.CertStatus, error) {
	if err := b.cfg.Member.Security().Convert(ctx); err != nil {
		return nil, err
	}
	return b.Certificates(ctx)
}

// Token implements admin.Securing.
func (b *Backend) Token(ctx context.Context, req admin.TokenRequest) (t admin.Token, err error) {
	t.Token, t.Expires, err = b.cfg.Member.Security().Token(ctx, req.TTL, req.RevokeOthers)
	return t, err
}

// Certificates implements admin.Securing.
func (b *Backend) Certificates(ctx context.Context) ([]member.CertStatus, error) {
	return b.cfg.Member.Security().Certificates(ctx)
}

// RenewCertificates implements admin.Securing.
func (b *Backend) RenewCertificates(ctx context.Context) ([]member.CertStatus, error) {
	return b.cfg.Member.Security().Renew(ctx)
}
