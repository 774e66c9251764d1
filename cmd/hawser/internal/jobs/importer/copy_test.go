package importer

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/objstore"
)

func TestCopyDoesNotOverrideConversionOfParent(t *testing.T) {
	f, safe := newFixture(t, "f=1"), cluster.Class{Copies: 3}
	f.spec.Copy = true
	f.begin()
	f.must(volume.PutConversion{Conversion: volume.NewConversion(cluster.RootIno, "/main", safe)})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	sleep := func(ctx context.Context, d time.Duration) bool {
		if _, begun := f.View().Conversion(f.spec.Root); begun {
			cancel()
			return false
		}
		if f.record().Phase == Copying { // the parent's conversion arrives
			f.must(volume.SetClass{Ino: f.spec.Root, Class: safe})
		}
		return f.sleep(ctx, d)
	}
	open := func(cluster.RemoteID) (objstore.Store, error) { return f.bucket, nil }
	job := Importer{f, open, func(cluster.RemoteID) {}, func(cluster.RemoteID, error) {}, sleep, slog.New(slog.DiscardHandler), &f.downloads, f.net()}
	_ = durable.NewRun(f, f.record().Job).Do(ctx, job.Run) // it is cancelled
	if c, _ := f.View().Conversion(f.spec.Root); !c.CopyImported || c.Copies != safe.Copies {
		t.Errorf("got %+v, want a copy with the parent's new class", c)
	}
}
