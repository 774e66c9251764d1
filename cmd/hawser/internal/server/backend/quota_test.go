package backend

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func TestQuotaNestingIsBounded(t *testing.T) {
	ctx, n := startMember(t)
	quotas, dir := &quotaService{member: n}, "/main"
	for range api.MaxQuotaNesting {
		wantError(t, errOf(quotas.SetQuota(ctx, api.QuotaRequest{Path: dir})), "")
		dir += "/d"
		wantError(t, (&directoryService{member: n}).CreateDirectory(ctx, api.DirectoryRequest{FilePath: api.NewFilePath(dir)}), "")
	}
	wantError(t, errOf(quotas.SetQuota(ctx, api.QuotaRequest{Path: dir})), "would nest more than 32 quotas")
	wantError(t, quotas.RemoveQuota(ctx, api.QuotaRequest{Path: "/main/d"}), "")
	wantError(t, errOf(quotas.SetQuota(ctx, api.QuotaRequest{Path: dir})), "")
}

func TestRemoveMissingDefaultQuota(t *testing.T) {
	ctx, n := startMember(t)
	err := (&quotaService{member: n}).RemoveQuota(ctx, api.QuotaRequest{Path: "/main", Kind: api.QuotaEachUser})
	wantError(t, err, "has no each-user quota")
}

// TestDefaultQuotaRequests checks what is refused, and how a default and those under it are listed.
func TestDefaultQuotaRequests(t *testing.T) {
	ctx, n := startMember(t)
	quotas, one, hour := &quotaService{member: n}, new(uint64(1)), new(time.Hour)
	for _, dir := range []string{"/main/a", "/main/b"} {
		req := api.DirectoryRequest{FilePath: api.NewFilePath(dir), Mode: 0o700, UID: 7}
		wantError(t, (&directoryService{member: n}).CreateDirectory(ctx, req), "")
	}
	for want, req := range map[string]api.QuotaRequest{
		"whole volume":              {Path: "/main/a", Kind: api.QuotaEachUser, Files: one},
		"an id needs":               {Path: "/main", Kind: api.QuotaEachUser, ID: 7, Files: one},
		"needs a limit":             {Path: "/main", Kind: api.QuotaEachGroup},
		"set it with --each-user":   {Path: "/main", Kind: api.QuotaUser, ID: 7, Grace: hour},
		"must be between 0 and 365": {Path: "/main", Kind: api.QuotaEachUser, Grace: new(volume.MaxQuotaGrace + 1)},
	} {
		wantError(t, errOf(quotas.SetQuota(ctx, req)), want)
	}
	each, user := api.QuotaRequest{Path: "/main", Kind: api.QuotaEachUser}, api.QuotaRequest{Path: "/main", Kind: api.QuotaUser, ID: 7}
	wantError(t, errOf(quotas.SetQuota(ctx, api.QuotaRequest{Path: "/main", Kind: api.QuotaEachUser, Grace: hour})), "")
	each.SoftFiles = one
	wantError(t, errOf(quotas.SetQuota(ctx, each)), "")
	v := n.Volumes()[0]
	for v.View().Uncounted() > 0 {
		wantError(t, v.Commit(ctx, volume.CountQuotas{}), "")
	}
	list, err := quotas.Quotas(ctx, "/main")
	if err != nil || len(list) != 2 || list[0].Kind != api.QuotaEachUser || list[0].Grace != time.Hour || list[0].SoftFiles != 1 {
		t.Fatalf("got %+v, %v; want the default and user 7", list, err)
	}
	if q := list[1]; q.ID != 7 || !q.Inherited || q.UsedFiles != 2 || q.State != api.QuotaOverSoft || !q.GraceUntil.After(time.Now()) {
		t.Errorf("got %+v, want user 7 in a grace period", q)
	}
	if q := volumeQuotas(v.View(), "/main", v.Now()+cluster.Time(time.Hour))[1]; q.State != api.QuotaFull {
		t.Errorf("after the grace period: got %+v", q)
	}
	wantError(t, quotas.RemoveQuota(ctx, user), "--user 7 --size none")
	if q, err := quotas.SetQuota(ctx, user); err != nil || q.Inherited || q.SoftFiles != 0 || !q.GraceUntil.IsZero() {
		t.Errorf("an exemption: got %+v, %v", q, err)
	}
	wantError(t, quotas.RemoveQuota(ctx, user), "")
	wantError(t, quotas.RemoveQuota(ctx, each), "")
	wantError(t, errOf(quotas.Quota(ctx, user)), "has no quota for user 7")
}
