package member

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/tools/loopback"
)

func TestReadLeasesNeedSetting(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		simulate(t, func(t *testing.T) {
			n := startNode(t, "n1", t.TempDir(), loopback.Any(), func(c *Config) { c.ReadLeases = enabled })
			ctx := within(t, time.Hour)
			if err := n.Init(ctx, "test", cluster.Class{Copies: 1}); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the volume is open", func() bool { return len(n.Volumes()) == 1 })
			reads := n.Volumes()[0].Group.LeasedReads()
			for range 10 {
				if _, err := reads.ReadIndex(ctx); err != nil {
					t.Fatal(err)
				}
				time.Sleep(50 * time.Millisecond)
			}
			if s := reads.Stats(); (s.Local > 0) != enabled {
				t.Errorf("ReadLeases is %v: got %+v", enabled, s)
			}
		})
	}
}
