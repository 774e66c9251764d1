package cli

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// listPartBytes bounds the paths in one request. In JSON, a byte can take six.
const listPartBytes = 128 << 10

// beginMigration starts a pass. If that needs a list of changes, it reads listFile first, and then sends it in parts.
func beginMigration(c *call, req api.MigrationRequest, listFile string) (m api.Migration, err error) {
	var paths []source.Name
	if req.FilesFrom {
		paths, err = readChangeList(c, listFile, req.Location)
		if err != nil {
			return m, fmt.Errorf("--files-from: %w", err)
		}
	}
	err = c.bounded(func(ctx context.Context) (err error) {
		m, err = c.BeginMigration(ctx, req)
		return err
	})
	for more := req.FilesFrom; more && err == nil; more = len(paths) > 0 {
		n := 0
		for size := 0; n < len(paths) && size < listPartBytes; n++ {
			size += len(paths[n]) + 2
		}
		part := api.MigrationListPart{FilePath: req.FilePath, Pass: m.Pass, Paths: paths[:n], Last: n == len(paths)}
		paths = paths[n:]
		err = c.bounded(func(ctx context.Context) (err error) {
			m, err = c.AddToMigrationList(ctx, part)
			return err
		})
	}
	return m, err
}

func readChangeList(c *call, name string, l source.Location) ([]source.Name, error) {
	var text []byte
	var err error
	if name == "-" {
		text, err = io.ReadAll(c.cmd.InOrStdin())
	} else {
		text, err = os.ReadFile(name)
	}
	if err != nil {
		return nil, err
	}
	return migrate.ParseList(string(text), l)
}
