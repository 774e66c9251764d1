package systest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

const benchSnapshots = 100

// TestAgainstNoSnapshots benchmarks a volume with 100 snapshots against one that has had the
// same workloads and no snapshot. It prints ratios and judges none.
func TestAgainstNoSnapshots(t *testing.T) {
	runs := compareRuns(t)
	with, without := &snapshotTaker{testCluster: startCluster(t, 3, 0)}, &snapshotTaker{testCluster: startCluster(t, 3, 0), control: true}
	with.asConfiguredByDefault()
	without.asConfiguredByDefault()
	addr := with.lab.HostAddr(1) // the same in both labs
	m := comparison{runs, []contender{{"100 snapshots", addr}}, []contender{{"none", addr}}}
	clusters := map[contender]*snapshotTaker{m.hawser[0]: with, m.peers[0]: without}

	for with.taken < benchSnapshots {
		for s, c := range clusters {
			stop := c.takeEvery(t, 20*time.Millisecond)
			c.benchNFS(t, "create,unlink,rand-write,small-write")(s)
			stop()
		}
	}
	with.wait(time.Minute, "100 snapshots that hold data and metadata", func() error {
		v := decodeJSON[[]struct {
			Data      uint64 `json:"held_data_bytes"`
			Metadata  uint64 `json:"held_metadata_bytes"`
			Snapshots []struct{}
		}](t, with.must(1, "snapshot", "list", "/main", "-o", "json"))[0]
		state := fmt.Sprintf("%d snapshots hold %d bytes of data and %d of metadata", len(v.Snapshots), v.Data, v.Metadata)
		if len(v.Snapshots) != benchSnapshots || v.Data == 0 || v.Metadata == 0 {
			return errors.New(state)
		}
		t.Log(state)
		return nil
	})

	t.Run("new files", func(t *testing.T) {
		m.run(t, func(s contender) rates {
			return clusters[s].benchNFS(t, "create,stat,unlink,seq-write,rand-read,rand-write")(s)
		})
	})
	// The benchmark makes its own files, so only a snapshot during it causes copy-on-write.
	t.Run("one replaced every second", func(t *testing.T) {
		m.run(t, func(s contender) rates {
			defer clusters[s].takeEvery(t, time.Second)()
			return clusters[s].benchNFS(t, "rand-write")(s)
		})
	})
}

// A snapshotTaker takes snapshots of /main and keeps the newest benchSnapshots.
type snapshotTaker struct {
	*testCluster
	control bool // run as many commands, but take no snapshot
	taken   int
}

// takeEvery takes snapshots in the background until stop is called or the test ends.
func (c *snapshotTaker) takeEvery(t *testing.T, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	run := func(subcommand string, number int) {
		args := []string{"snapshot", subcommand, "/main", fmt.Sprint("s", number)}
		if c.control {
			args = []string{"snapshot", "list"}
		}
		if _, err := c.admin(1, args...); err != nil {
			t.Error(err)
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; wait.Sleep(ctx, pause); c.taken++ {
			run("create", c.taken)
			if c.taken >= benchSnapshots {
				run("delete", c.taken-benchSnapshots)
			}
		}
	})
	t.Cleanup(wg.Wait)
	return func() {
		cancel()
		wg.Wait()
	}
}
