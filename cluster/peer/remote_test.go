package peer

import (
	"context"
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// TestBulkConnections counts the connections that carry a series of reads. The server has the
// setting of earlier releases, which must not matter.
func TestBulkConnections(t *testing.T) {
	for name, c := range map[string]struct{ size, otherPeers, least, most int }{
		"large reads":            {windowed, 0, 4, 16},
		"small reads":            {4096, 0, 2, 2},
		"large reads, 300 nodes": {windowed, 299, 2, 2},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			network := new(memnet.Network)
			a, b := listenOn(t, network, "a", nil), listen(t, "b", func(c *Config) { c.Network, c.BulkConns = network, 2 })
			b.Handle(ServiceBlob, func(context.Context, *Request) (Reply, error) {
				return Reply{Body: [][]byte{make([]byte, c.size)}}, nil
			})
			for i := range c.otherPeers {
				a.remoteAt(fmt.Sprint("node", i))
			}
			for range 32 {
				into := Into{Dst: make([]byte, c.size)}
				must(a.CallInto(t.Context(), b.Addr().String(), ServiceBlob, 0, &into, nil)).Release()
			}
			used := 0
			for _, conn := range a.liveConns() {
				if conn.traffic().read.Load() >= 2*int64(c.size) {
					used++
				}
			}
			if used < c.least || used > c.most {
				t.Errorf("%d connections carried the reads, want %d to %d", used, c.least, c.most)
			}
		})
	}
}
