package vfs_test

import (
	"bytes"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

// TestInlineBound makes more small writes than the metadata may hold. The rest must go to blobs until
// there is room again, but a tiny file stays inline.
func TestInlineBound(t *testing.T) {
	const page, writes, bound = 4096, 10, 4 * 4096
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t, class, func(c *vfs.Config) { c.MaxInlineBytes = bound })
			// Each read also makes the local replica catch up.
			write := func(f vfs.File, off uint64, n int) (inline uint64) {
				p := bytes.Repeat([]byte{byte(1 + off/page)}, n)
				e.write(f, off, p)
				if !bytes.Equal(e.read(f, off, n), p) {
					t.Errorf("the bytes at %d differ from those written", off)
				}
				_, _, inline = e.kinds(f)
				return inline
			}
			f := e.create("f")
			for i := range uint64(writes) {
				if got, want := write(f, i*page, page), min((i+1)*page, bound); got != want {
					t.Errorf("after write %d: %d inline bytes, want %d", i, got, want)
				}
			}
			if write(e.create("tiny"), 0, volume.InlineLimit) == 0 {
				t.Error("a tiny file went to a blob")
			}
			write(f, 0, writes*page)
			if got := write(f, 0, page); got != page {
				t.Errorf("with room again: %d inline bytes, want %d", got, page)
			}
		})
	}
}
