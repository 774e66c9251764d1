//go:build rdmacore

package rdmatest

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestPools follows a referral to another pool, and moves a volume there while a file is open.
func TestPools(t *testing.T) {
	addDevice(t)
	first, second := startNode(t, 1, nodeOptions{}), startNode(t, 2, nodeOptions{pool: "b"})
	first.must("cluster", "init", "--insecure")
	second.must("cluster", "join", first.addr)
	eventually(t, func() error { _, err := first.Admin("volume", "create", "far", "--pool", "b"); return err })
	data := randomBytes(6, 100_001)
	// viaSecond checks that a write reaches the second node over RDMA.
	viaSecond := func(t *testing.T, write func() error) {
		const moved = `hawser_rdma_chunk_bytes_total{direction="in"}`
		before := second.metrics(t)[moved]
		check(t, write())
		if got := second.metrics(t)[moved] - before; got < float64(len(data)) {
			t.Errorf("the node got %v bytes over RDMA", got)
		}
	}

	t.Run("referral", func(t *testing.T) {
		dir := mount(t, first.addr, "/", rdma42)
		t.Cleanup(func() { check(t, unix.Unmount(dir+"/far", 0)) })
		viaSecond(t, func() error { return os.WriteFile(dir+"/far/file", data, 0o644) })
	})
	t.Run("move", func(t *testing.T) {
		f := open(t, mount(t, first.addr, "/main", rdma42), "file", unix.O_DIRECT)
		_, err := f.Write(data)
		check(t, err)
		if out := first.must("volume", "move", "main", "--pool", "b", "--force"); !strings.Contains(out, "may have the volume mounted") {
			t.Errorf("volume move does not warn of the RDMA client: %s", out)
		}
		if _, err := f.Write(data); !errors.Is(err, unix.ESTALE) {
			t.Errorf("a write after the move: got %v, want ESTALE", err)
		}
		dir := mount(t, second.addr, "/main", rdma42)
		if got, err := os.ReadFile(dir + "/file"); err != nil || !bytes.Equal(got, data) {
			t.Errorf("the file differs: %v", err)
		}
	})
	// Unlike the wildcard of TestUnavailable, these listeners end with the device.
	t.Run("device removal", second.survivesRemoval)
}
