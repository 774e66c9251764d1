package backend

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// TestShellSetsNeedLevel7 checks that no pattern is stored while a node may still read it as its opposite.
func TestShellSetsNeedLevel7(t *testing.T) {
	ctx, n := startMember(t, cluster.Level6)
	rules, migrations := &lifecycleService{member: n}, &migrationService{member: n}
	set := func(path, match string) error {
		return errOf(rules.SetLifecycleRule(ctx, api.LifecycleRule{Path: path, Match: match, Keep: 1, Confirmed: true}))
	}
	const refusal = "need feature level 7"
	wantError(t, set("/main", "[^f]*"), "")
	wantError(t, set("/main", "[!f]*"), refusal)
	wantError(t, set("/main/[[:digit:]]", "*"), refusal)
	wantError(t, errOf(migrations.BeginMigration(ctx, api.MigrationRequest{
		Source: "/old", FilePath: api.NewFilePath("/main/new"), Exclude: []string{"[!f]*"},
	})), refusal)
	wantError(t, errOf(n.Upgrade().Finish(ctx)), "")
	wantError(t, set("/main", "[!f]*"), "")
}
