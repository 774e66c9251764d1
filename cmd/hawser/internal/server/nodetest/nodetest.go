// Package nodetest configures the small nodes that tests run. It does not start them,
// because the tests of package node use it too.
package nodetest

import (
	"path/filepath"
	"testing"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/tools/loopback"
)

// Small returns the default configuration with small segments and caches.
func Small(name string) conf.Config {
	c := conf.Default()
	c.Node.Name = name
	c.Store.SegmentSize, c.Store.Reserve = 16<<20, 16<<20
	c.Cache.Data, c.Cache.Metadata, c.Cache.Dirty = 16<<20, 16<<20, 16<<20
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
