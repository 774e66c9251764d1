package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/watchdog"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/statetest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestBadRangeInReplica makes one sector of n3's replica unreadable. A client of n3 must get no error, health and
// `hawser check` must name the node, and after the restart that it asks for, it must serve all files again.
func TestBadRangeInReplica(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const count, size = 100, 900 // such files are stored in the replica
	nodes, confs := startNodes(t, 3, func(int, *conf.Config) {})
	n1, n3, data := nodes[0], nodes[2], confs[2].Node.Data
	n1.use(func(c *client.Client) {
		dir, err := c.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		for i := range count {
			put(t, c, dir, fmt.Sprint(i), content(uint64(i), size))
		}
	})
	readAll := func(ctx context.Context, c *client.Client) error {
		for i := range count {
			fh, err := c.Walk(ctx, fmt.Sprint("/main/", i))
			if err != nil {
				return err
			}
			f, _, err := c.OpenFH(ctx, fh, 1)
			if err != nil {
				return err
			}
			got, err := f.ReadAll(ctx)
			if err != nil {
				return err
			}
			if !bytes.Equal(got, content(uint64(i), size)) {
				return fmt.Errorf("file %d is wrong", i)
			}
		}
		return nil
	}
	n3.serving()
	v := n3.member.Volumes()[0]
	if err := errors.Join(v.Sync(within(t)), v.Machine.Compact(within(t))); err != nil {
		t.Fatal(err)
	}
	n3.stop() // empties its caches

	disk := statetest.NewBadDisk()
	defer disk.Repair()
	var restarts atomic.Bool
	startOnDisk := func(c conf.Config, version string, w *watchdog.Sentinel, log *slog.Logger, _ ...Option) (*Node, error) {
		return Start(c, version, w, log, WithHost(Host{States: disk}), WithRestart(func() { restarts.Store(true) }))
	}
	n3.Node, n3.close = nodetest.Start(t, startOnDisk, confs[2])
	c := n3.mount()
	disk.FailSector(t, filepath.Join(data, "groups", "1"))
	reading, cancel := context.WithCancel(t.Context())
	defer cancel()
	read := make(chan error, 1)
	go func() { read <- readAll(reading, c) }()
	eventually(t, "n3 restarts, or its client gets an answer", func() bool { return restarts.Load() || len(read) > 0 })
	cancel()
	if err := <-read; !errors.Is(err, context.Canceled) {
		t.Fatalf("the client got %v, want no answer", err)
	}
	_ = c.Abort() // never fails
	eventually(t, "health names n3", func() bool { return n1.member.Status().Details.Has(problem.NodeSick) })
	var f found
	_, err := n1.Check(within(t), api.CheckRequest{}, f.report)
	if text := strings.Join(f, "\n"); err != nil || !strings.Contains(text, "node n3") || !strings.Contains(text, syscall.EIO.Error()) {
		t.Errorf("check: %v, %q", err, f)
	}

	disk.Repair() // a real restart ends the reads that wait
	n3.stop()
	n3 = start(t, confs[2])
	c = n3.mount()
	defer c.Abort()
	if err := readAll(within(t), c); err != nil {
		t.Errorf("after the rebuild: %v", err)
	}
	eventually(t, "the new replica is verified", func() bool {
		oldCopies, err := os.ReadDir(filepath.Join(data, "damaged"))
		return err == nil && len(oldCopies) == 0
	})
}
