package disk

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// TestOpeningIsReported starts a node whose slow disk has lost its index. Heartbeats must show the
// progress, omit the disk while its reads hang, and otherwise report it without a gap until it is open.
func TestOpeningIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		mem, data := vfs.NewMem(), make([]byte, 32<<10)
		s, err := segment.Open("/disk", segment.Options{FS: mem, Manual: true, SegmentSize: 64 << 10})
		must(err)
		for id := range cluster.BlobID(20) {
			must(s.Put(t.Context(), cluster.BlobKey{Group: 1, Blob: id}, segment.Meta{}, checksum.Sums(nil).Append(data), data))
		}
		must(s.Close())
		must(mem.RemoveAll("/disk/idx"))

		var hangs atomic.Bool
		slow := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			for waits := op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, "seg-"); waits; waits = hangs.Load() {
				time.Sleep(2 * time.Second)
			}
			return nil
		}))
		c := conf.Default()
		c.Node.Data, c.Node.Disks = t.TempDir(), []string{"/disk"}
		d, err := OpenService(c, slow, slog.New(slog.DiscardHandler))
		must(err)
		defer func() { must(d.Close()) }()
		await := func(opening string) {
			t.Helper()
			for range 200 {
				reports := d.Reports()
				if len(reports) != 1 || reports[0].UUID != (Disk{Store: s}).HexUUID() {
					t.Fatalf("the reports before %q are %+v", opening, reports)
				}
				if reports[0].Opening == opening {
					return
				}
				time.Sleep(time.Second)
			}
			t.Fatalf("the disk has not reported %q", opening)
		}
		await("checking the files, 50% of 20 segments")
		await("rebuilding the index, 50% of 20 segments")

		hangs.Store(true)
		time.Sleep((loadPatience + 1) * c.Health.DiskTimeout)
		if reports := d.Reports(); len(reports) != 0 {
			t.Errorf("a disk that hangs is reported as %+v", reports)
		}
		if problems := strings.Join(d.Problems(nil), "\n"); !strings.Contains(problems, "of 20 segments; no progress since") {
			t.Errorf("the problems are %q", problems)
		}
		hangs.Store(false)
		time.Sleep(3 * time.Second)
		await("")
	})
}
