//go:build !race

package node

import (
	"runtime"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestLargeFileAllocations writes and reads a relaxed file through a node without disks. It counts
// the bytes that both nodes and the client allocate, including those that first fill the pools. It
// must not run in parallel, or with the race detector, which makes pools drop buffers.
func TestLargeFileAllocations(t *testing.T) {
	testtier.FullOnly(t)
	const block, size = 1 << 20, 384 << 20
	store, front := config(t, "n1"), config(t, "n2")
	front.Node.Roles, front.Node.Disks = []string{"meta", "nfs"}, nil
	start(t, store)
	n := start(t, front)
	nodetest.Form(t, api.InitRequest{Name: "c", Class: api.Class{Copies: 1, Consistency: "relaxed"}}, store, front)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, ctx := n.mount(), within(t)
	defer c.Close(ctx)
	dir, err := c.Walk(ctx, "/main")
	check(err)
	f, err := c.CreateFile(ctx, dir, "f", 0o644)
	check(err)
	defer f.Close(ctx)
	measure := func(what string, do func(off uint64)) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for off := uint64(0); off < size; off += block {
			do(off)
		}
		runtime.ReadMemStats(&after)
		perByte := float64(after.TotalAlloc-before.TotalAlloc) / size
		t.Logf("%s: %.2f bytes allocated per byte", what, perByte)
		if perByte > 0.3 {
			t.Errorf("%s: want at most 0.3", what)
		}
	}
	data := content(1, block)
	measure("write", func(off uint64) {
		w, err := f.Write(ctx, off, data, proto.Unstable)
		if err != nil || w.Count != block || w.Committed != proto.FileSync {
			t.Fatalf("got %+v, %v; want a stable write of %d bytes", w, err, block)
		}
	})
	measure("read", func(off uint64) {
		if got, err := f.ReadDiscard(ctx, off, block); err != nil || got != block {
			t.Fatalf("read %d bytes: %v", got, err)
		}
	})
}
