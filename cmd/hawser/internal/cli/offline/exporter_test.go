package offline

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
)

// TestOnlyBrokenDestinationEndsExport exports a path and an attribute's name that are too long, a name that the destination has for a directory,
// and the export's own name, each twice, between ordinary files. Then the destination vanishes at the first report.
func TestOnlyBrokenDestinationEndsExport(t *testing.T) {
	v, to := jobtest.NewVolume(t), t.TempDir()
	commit := func(c fsm.Body) {
		if _, err := v.Apply(c, func(uint64) fsm.Envelope { return fsm.Envelope{Time: v.Now()} }); err != nil {
			t.Fatal(err)
		}
	}
	create := func(dir cluster.Ino, name string, kind cluster.FileType) cluster.Ino {
		commit(volume.Create{Dir: dir, Name: name, Type: kind, Gen: 1, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o755}})
		return v.View().InodeBelow(dir, name)
	}
	commit(volume.Format{Mode: 0o755, Class: cluster.Class{Copies: 1}})
	create(cluster.RootIno, "first", cluster.TypeRegular)
	dir := create(cluster.RootIno, "deep", cluster.TypeDirectory)
	for range 20 {
		dir = create(dir, strings.Repeat("d", 255), cluster.TypeDirectory)
	}
	for _, name := range []string{"taken", exportScratch, "last"} {
		create(cluster.RootIno, name, cluster.TypeRegular)
	}
	commit(volume.SetXattr{Ino: v.View().InodeBelow(cluster.RootIno, "first"), Name: strings.Repeat("n", 255)}) // too long with its prefix
	if err := os.Mkdir(filepath.Join(to, "taken"), 0o700); err != nil {
		t.Fatal(err)
	}
	export := func(report func(string)) (ExportSummary, error) {
		x := &exporter{
			ctx: t.Context(), view: v.View(), to: to, scratch: filepath.Join(to, exportScratch),
			sum: new(ExportSummary), ownerOff: true, report: report, progress: func(string) {},
		}
		err := x.run("/")
		return *x.sum, err
	}
	for range 2 {
		var reports string
		sum, err := export(func(text string) { reports += text + "\n" })
		if err != nil || sum.Files != 2 || sum.Failed != 4 || !strings.Contains(reports, "/deep/") || !strings.Contains(reports, "/taken: ") {
			t.Errorf("got %+v, the error %v and the reports\n%s", sum, err, reports)
		}
	}
	if parts, _ := filepath.Glob(filepath.Join(to, exportPart+"*")); len(parts) > 0 {
		t.Errorf("left behind %q", parts)
	}
	if _, err := export(func(string) { os.RemoveAll(to) }); err == nil || !strings.Contains(err.Error(), "full or failing") {
		t.Errorf("without a destination, got %v", err)
	}
}
