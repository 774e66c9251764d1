package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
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

// TestRefreshHasTheSafetyNet follows the deletions of a refresh through the brake, the log and the trash.
func TestRefreshHasTheSafetyNet(t *testing.T) {
	t.Parallel()
	const refresh = "dataset import lake:set /main/set --refresh"
	c := startCopyTrial(t, nil)
	c.says("remote add lake s3://lake --endpoint http://127.0.0.1:1 --anonymous --no-check")
	c.bucket.Set("set/stays", []byte("stays"))
	c.bucket.Set("set/gone/data", []byte("data"))
	for i := range safety.BrakeFloor {
		c.bucket.Set(fmt.Sprint("set/gone/", i), nil)
	}
	c.says("dataset import lake:set /main/set --copy")
	want := c.view(c.nfs, "/main/set/gone").data()
	for _, key := range c.bucket.Keys() {
		if key != "set/stays" {
			noError(t, c.bucket.Delete(t.Context(), key))
		}
	}
	c.fails(refresh, "would delete 101 files", "hawser deletions confirm /main/set")
	c.says("deletions list", "import /main/set: waits for confirmation to delete 101 of 102")
	c.says("deletions pause")
	c.says("dataset status /main/set", "waits for `hawser deletions resume`")
	c.says("deletions resume")
	c.says("deletions confirm /main/set")
	c.awaits("dataset status /main/set", "done")
	c.says("dataset status /main/set", "removed: 101")
	c.says("deletions log /main/set", "import: the bucket no longer has it  /main/set/gone/data")
	c.fails("rm undo /main/set/gone", "sealed", "--to")
	c.says("rm undo /main/set/gone --to /main/back")
	c.wantEqual("rm undo", c.view(c.nfs, "/main/back").data(), want)
	c.says("check")
}
