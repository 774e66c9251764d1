// Package nodetest configures and starts the small nodes that tests run, and makes them a cluster.
package nodetest

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// Small returns the default configuration with small segments and caches.
func Small(name string) conf.Config {
	c := conf.Default()
	c.Node.Name = name
	c.Store.SegmentSize, c.Store.Reserve = 16<<20, 16<<20
	c.Store.WarnMargin = 0 // health must not depend on how full the machine's disk is
	c.Cache.Data, c.Cache.Metadata = 16<<20, 16<<20
	c.Addresses.Failback = "manual" // an address stays where the test has put it or found it
	return c
}

// Config returns the configuration of a small node that keeps its files in dir and listens
// on unused loopback addresses. It accepts writes however full the machine's disk is.
func Config(t testing.TB, name, dir string) conf.Config {
	t.Helper()
	c := Small(name)
	c.Node.Data, c.Node.Disks = filepath.Join(dir, "data"), []string{filepath.Join(dir, "disk")}
	c.Listen.Peer, c.Listen.NFS, c.Listen.Admin = loopback.Addr(t), []string{loopback.Addr(t)}, filepath.Join(dir, "s")
	c.Store.HighWater, c.Repair.HighWater = 100, 100
	return c
}

// Log returns a logger that prints only if HAWSER_TEST_LOG is set.
func Log() *slog.Logger {
	if os.Getenv("HAWSER_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return slog.New(slog.DiscardHandler)
}

// Start runs a node in this process until stop is called or the test ends. Pass node.Start as
// start: this package cannot import package node, because the tests of that package use it.
func Start[Node io.Closer, Watchdog, Option any](
	t testing.TB, start func(conf.Config, string, Watchdog, *slog.Logger, ...Option) (Node, error), c conf.Config, options ...Option,
) (n Node, stop func()) {
	t.Helper()
	c.Listen.Advertise = cmp.Or(c.Listen.Advertise, c.Listen.Peer)
	var none Watchdog
	n, err := start(c, "test", none, Log(), options...)
	if err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return n, stop
}

// Form creates a cluster on the first of some running nodes, and joins the others to it.
func Form(t testing.TB, req api.InitRequest, nodes ...conf.Config) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testtier.Guard)
	defer cancel()
	if err := api.Dial(nodes[0].Listen.Admin).Init(ctx, req); err != nil {
		t.Fatal(err)
	}
	for _, c := range nodes[1:] {
		if err := api.Dial(c.Listen.Admin).Join(ctx, api.JoinRequest{Address: nodes[0].Listen.Peer}); err != nil {
			t.Fatal(err)
		}
	}
}
