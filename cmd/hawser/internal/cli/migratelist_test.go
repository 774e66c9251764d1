package cli

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// A listTaker is a server that records the requests of a pass with a list.
type listTaker struct {
	begun []api.MigrationRequest
	parts []api.MigrationListPart
}

func (l *listTaker) BeginMigration(_ context.Context, req api.MigrationRequest) (api.Migration, error) {
	l.begun = append(l.begun, req)
	return api.Migration{Pass: 7}, nil
}

func (l *listTaker) AddToMigrationList(_ context.Context, part api.MigrationListPart) (api.Migration, error) {
	l.parts = append(l.parts, part)
	return api.Migration{Pass: 7}, nil
}

// TestMigrateSendsItsListInParts sends a short list, and one whose JSON is too long for one request.
// A list that is empty or has a bad path must not start a pass.
func TestMigrateSendsItsListInParts(t *testing.T) {
	name, file := strings.Repeat("<", 200)+"\xff", filepath.Join(t.TempDir(), "list")
	migrate := func(list string) (*listTaker, error) {
		if err := os.WriteFile(file, []byte(list), 0o600); err != nil {
			t.Fatal(err)
		}
		server := new(listTaker)
		_, _, err := run("migrate", "/src", "/main/copy", "--files-from", file, "--map-users", "1:2", "--no-wait", "--socket", serveAdmin(t, server))
		return server, err
	}
	for _, n := range []int{1, 2000} {
		server, err := migrate(strings.Repeat("/src/"+name+"\n", n))
		if err != nil || len(server.begun) != 1 || !server.begun[0].FilesFrom || server.begun[0].Users.String() != "1:2" || server.parts == nil {
			t.Fatalf("the requests are %+v: %v", server.begun, err)
		}
		var paths []source.Name
		for i, part := range server.parts {
			paths = append(paths, part.Paths...)
			if part.Pass != 7 || part.Last != (i == len(server.parts)-1) {
				t.Errorf("part %d is for pass %d, with last %v", i, part.Pass, part.Last)
			}
		}
		if !slices.Equal(paths, slices.Repeat([]source.Name{source.Name(name)}, n)) {
			t.Errorf("%d of %d paths have arrived, or others", len(paths), n)
		}
	}
	for _, list := range []string{"a\n/elsewhere/b\n", ""} {
		if server, err := migrate(list); err == nil || server.begun != nil {
			t.Errorf("the list %q has started %d passes: %v", list, len(server.begun), err)
		}
	}
}
