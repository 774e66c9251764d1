package backend

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
)

// TestListsAndMapsNeedLevel7 checks that no pass gets an option that a node of an earlier release would ignore.
func TestListsAndMapsNeedLevel7(t *testing.T) {
	ctx, n := startMember(t, cluster.Level6)
	var mapped migrate.Options
	wantError(t, mapped.Groups.Add("1:2"), "")
	for _, o := range []migrate.Options{mapped, {FilesFrom: true}} {
		req := api.MigrationRequest{Source: "/old", FilePath: api.NewFilePath("/main/new"), Options: o}
		wantError(t, errOf((&migrationService{member: n}).BeginMigration(ctx, req)), "need feature level 7")
	}
}
