package backend

import (
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
)

func TestMigrationIsDoneOnlyIfEveryEntryIsUpToDate(t *testing.T) {
	svc := migrationService{migrations: new(jobs.Migrations)}
	for totals, want := range map[migrate.Totals]api.MigrationState{
		{Lossy: 1}: api.MigrationDone, {Failed: 1}: api.MigrationIncomplete, {Changed: 1}: api.MigrationIncomplete,
	} {
		x := migrate.Migration{Phase: migrate.Done, Totals: totals}
		if got := svc.describe(nil, "/main/copy", &x).State; got != want {
			t.Errorf("a pass with %+v is %s, want %s", totals, got, want)
		}
	}
}
