package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
)

// A finishedImport is a server whose import has ended with the given counts.
type finishedImport struct{ counts importer.Counts }

func (f *finishedImport) BeginImport(_ context.Context, req api.ImportRequest) (api.Dataset, error) {
	return api.Dataset{State: api.DatasetSealed, Import: &api.Import{Phase: importer.Done, Copy: req.Copy, Counts: f.counts}}, nil
}

func TestIncompleteImportFails(t *testing.T) {
	skipped := importer.Counts{Skipped: 1, SkippedKeys: []importer.SkippedKey{{Key: "odd"}}}
	archived := importer.Counts{Archived: 2, FirstArchived: "cold", MoreArchived: []string{"odd"}}
	for _, x := range []struct {
		counts importer.Counts
		flags  string
		fails  bool
	}{
		{skipped, "", true},
		{skipped, "--copy -o json", true},
		{skipped, "--allow-incomplete", false},
		{archived, "", true},
		{archived, "--allow-incomplete", false},
		{archived, "--copy", false},
	} {
		args := append(strings.Fields("dataset import lake:set /main/set "+x.flags), "--socket", serveAdmin(t, &finishedImport{x.counts}))
		out, _, err := run(args...)
		if (err != nil) != x.fails {
			t.Errorf("%+v: got the error %v", x, err)
		}
		if !strings.Contains(out, `"odd"`) {
			t.Errorf("%+v: the object is not named in %q", x, out)
		}
	}
}
