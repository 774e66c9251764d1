package vfs_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/bubble"
	"github.com/hawserfs/hawser/vfs"
)

// A striped write that times out without a quorum does not take effect when the quorum
// returns, unless it was already committed.
func TestStripedWriteIsWithdrawn(t *testing.T) {
	for name, c := range map[string]struct {
		lost fault
		data string
		err  error
	}{"command lost": {before, "old", cluster.EAGAIN}, "result lost": {after, "new", nil}} {
		bubble.Run(t, name, func(t *testing.T) {
			g := newGroup(t, relaxed, 0)
			e := open(t, g, &blobs{group: g, data: map[cluster.BlobID][]byte{}}, func(*vfs.Config) {})
			f := e.create("f")
			e.write(f, 0, []byte("old"), vfs.FileSync)
			g.faults(func([]byte) fault { return c.lost })
			time.AfterFunc(2*time.Second, func() { g.fault.Store(nil) })
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			r := vfs.NewRequest(ctx, vfs.Cred{})
			r.Striped()
			_, _, err := e.Write(r, f, 0, []byte("new"), vfs.FileSync)
			if got := string(e.read(f, 0, 3)); got != c.data || !errors.Is(err, c.err) {
				t.Errorf("got %q, %v; want %q, %v", got, err, c.data, c.err)
			}
		})
	}
}
