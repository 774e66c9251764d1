package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// TestHelpersShareTheWork has one helper that works, and one whose replies are lost. The source
// is flat, so that the root of a local tree can stand in for that of an NFS export.
func TestHelpersShareTheWork(t *testing.T) {
	s := newSite(t)
	for i := range 4 * batchFiles {
		s.write(fmt.Sprint("\xff", i), 10)
	}
	s.write("large", 33<<20)
	var helper Helper
	defer helper.Close()
	var helped, lost atomic.Int32
	m := Migrator{
		Volume: s, Writer: s, ReadBlob: s.readBlob, WaitApplied: func(context.Context, uint64) error { return nil },
		Open: func(ctx context.Context, _ source.Location) (*source.Tree, error) {
			return s.open(ctx, source.Location{Source: s.dir})
		},
		Helpers: []cluster.NodeID{"n2", "n3"}, Logger: slog.New(slog.DiscardHandler),
	}
	var last atomic.Pointer[Task]
	m.Ask = func(ctx context.Context, node cluster.NodeID, task *Task) ([]Outcome, error) {
		var sent Task
		check(json.Unmarshal(must(json.Marshal(task)), &sent))
		last.Store(&sent)
		outcomes, err := helper.Execute(ctx, m, &sent)
		if node == "n3" {
			lost.Add(1)
			return nil, cluster.EAGAIN
		}
		helped.Add(1)
		return outcomes, err
	}
	tree := must(m.Open(t.Context(), source.Location{}))
	tree.Root.Close(t.Context())
	spec := Spec{Source: "nfs://filer/", Fingerprint: tree.Fingerprint.Root, Root: s.root, Parallel: 1, Verify: true}
	check(Begin(t.Context(), s, spec, false))
	x, _ := Find(s.View(), s.root)
	check(durable.NewRun(s, x.Job).Do(t.Context(), m.Run))
	if s.expectEqual(); helped.Load() == 0 || lost.Load() == 0 {
		t.Errorf("the helpers ran %d and %d tasks", helped.Load(), lost.Load())
	}
	check(Begin(t.Context(), s, spec, false))
	if _, err := helper.Execute(t.Context(), m, last.Load()); err == nil {
		t.Error("a helper ran a task of an earlier pass")
	}
}
