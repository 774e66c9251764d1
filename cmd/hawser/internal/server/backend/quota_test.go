package backend

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func TestQuotaNestingIsBounded(t *testing.T) {
	ctx, n := startMember(t, cluster.NewestLevel)
	quotas, dir := &quotaService{member: n}, "/main"
	for range maxQuotaNesting {
		wantError(t, errOf(quotas.SetQuota(ctx, api.QuotaRequest{Path: dir})), "")
		dir += "/d"
		wantError(t, (&directoryService{member: n}).CreateDirectory(ctx, api.DirectoryRequest{FilePath: api.NewFilePath(dir)}), "")
	}
	wantError(t, errOf(quotas.SetQuota(ctx, api.QuotaRequest{Path: dir})), "would nest more than 32 quotas")
	wantError(t, quotas.RemoveQuota(ctx, api.QuotaRequest{Path: "/main/d"}), "")
	wantError(t, errOf(quotas.SetQuota(ctx, api.QuotaRequest{Path: dir})), "")
}
