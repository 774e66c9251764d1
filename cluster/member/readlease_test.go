package member

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/tools/loopback"
)

func TestReadLeasesNeedLevelAndSetting(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		simulate(t, func(t *testing.T) {
			n := startNode(t, "n1", t.TempDir(), loopback.Any(), func(c *Config) { c.InitialLevel, c.ReadLeases = cluster.Level2, enabled })
			ctx := within(t, time.Hour)
			if err := n.Init(ctx, "test", cluster.Class{Copies: 1}); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the volume is open", func() bool { return len(n.Volumes()) == 1 })
			reads := n.Volumes()[0].Group.LeasedReads()
			wantLease := func(want bool) {
				t.Helper()
				for range 10 {
					if _, err := reads.ReadIndex(ctx); err != nil {
						t.Fatal(err)
					}
					time.Sleep(50 * time.Millisecond)
				}
				if s := reads.Stats(); (s.Local > 0) != want {
					t.Errorf("level %d, ReadLeases %v: got %+v, want local reads: %v", n.Level(), enabled, s, want)
				}
			}
			wantLease(false)
			if _, err := n.Upgrade().Finish(ctx); err != nil {
				t.Fatal(err)
			}
			wantLease(enabled)
		})
	}
}
