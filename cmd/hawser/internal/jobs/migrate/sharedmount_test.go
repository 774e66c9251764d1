package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// A staleMount has the same files as the source, but with earlier change times and other data.
type staleMount struct{ source.File }

func (f staleMount) Open(ctx context.Context, e *source.Entry) (source.File, error) {
	file, err := f.File.Open(ctx, e)
	return staleMount{file}, err
}

func (f staleMount) Lookup(ctx context.Context, name source.Name) (source.Entry, error) {
	e, err := f.File.Lookup(ctx, name)
	e.Ctime--
	return e, err
}

func (f staleMount) ReadAt(_ context.Context, p []byte, _ uint64) error {
	clear(p)
	return nil
}

// TestLocalSourceIsShared gives a migration one helper, whose mount differs in each case. The walking
// node reads nothing until that helper has answered a task, or has refused to help. The copy must be
// exact, and only a helper that sees the same as the walking node may copy anything.
func TestLocalSourceIsShared(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*source.Tree)
		copies bool
	}{
		"same":              {func(*source.Tree) {}, true},
		"stale":             {func(tree *source.Tree) { tree.Root = staleMount{tree.Root} }, false},
		"other attributes":  {func(tree *source.Tree) { tree.Shows.Xattrs = !tree.Shows.Xattrs }, false},
		"other file system": {func(tree *source.Tree) { tree.Fingerprint.Root = "another" }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			for i := range 4 {
				s.write(fmt.Sprint("caf\xe9/", i, "/f"), 2000)
			}
			s.write("large", large)
			check(os.Link(s.path("large"), s.path("link")))
			answered := make(chan struct{})
			answer := sync.OnceFunc(func() { close(answered) })
			s.before = func(op string, _ source.Name) error {
				if op == "read" {
					<-answered
				}
				return nil
			}
			m := Migrator{
				Volume: s, Writer: s, ReadBlob: s.readBlob, WaitApplied: func(context.Context, uint64) error { return nil },
				Open: s.open, Net: s.net(), Logger: slog.New(slog.DiscardHandler), Helpers: []cluster.NodeID{"n2"},
			}
			other := m
			other.Open = func(ctx context.Context, l source.Location) (*source.Tree, error) {
				tree := must(source.Opener{Directories: []string{s.dir}}.Open(ctx, l))
				c.change(tree)
				return tree, nil
			}
			var helper Helper
			defer helper.Close()
			var copied atomic.Uint64
			m.Ask = func(ctx context.Context, _ cluster.NodeID, task *Task) ([]Outcome, error) {
				var sent Task
				check(json.Unmarshal(must(json.Marshal(task)), &sent))
				outcomes, err := helper.Execute(ctx, other, &sent)
				for _, o := range outcomes {
					copied.Add(o.Work.CopiedBytes)
				}
				if err != nil || len(outcomes) > 0 {
					answer()
				}
				return outcomes, err
			}
			check(s.begin(Options{Parallel: 1}, false))
			x, _ := Find(s.View(), s.root)
			check(durable.NewRun(s, x.Job).Do(t.Context(), m.Run))
			s.expectEqual()
			if x, _ = Find(s.View(), s.root); (copied.Load() > 0) != c.copies || x.Changed != 0 || x.Copied != 6 {
				t.Errorf("the helper has copied %d bytes, and the pass ended as %+v", copied.Load(), x.Cursor)
			}
		})
	}
}
