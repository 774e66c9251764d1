package systest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
)

const benchSnapshots = 100

// TestAgainstNoSnapshots benchmarks a volume with 100 snapshots, and then with one that is replaced
// every second, against one that has had the same workloads and no snapshot. It prints ratios and
// judges none.
func TestAgainstNoSnapshots(t *testing.T) {
	runs := compareRuns(t)
	with, without := &snapshotTaker{testCluster: startComparedCluster(t, 3, 0)}, &snapshotTaker{testCluster: startComparedCluster(t, 3, 0), control: true}
	with.asConfiguredByDefault()
	without.asConfiguredByDefault()
	follower := func(c *snapshotTaker) string { return c.lab.HostAddr(c.leader(1)%3 + 1) }
	m := comparison{runs, []contender{{"snapshots", follower(with)}}, []contender{{"none", follower(without)}}}
	clusters := map[contender]*snapshotTaker{m.hawser[0]: with, m.peers[0]: without}

	t.Run("new files", func(t *testing.T) {
		for with.taken < benchSnapshots {
			for s, c := range clusters {
				stop := c.takeEvery(t, 20*time.Millisecond, false)
				c.benchNFS(t, "create,unlink,rand-write,small-write")(s)
				stop()
			}
		}
		with.waitForHeldSpace(t)
		m.run(t, func(s contender) rates {
			return clusters[s].benchNFS(t, "create,stat,unlink,seq-write,rand-read,rand-write")(s)
		})
	})
	// The benchmark makes its own files, so only a snapshot during it causes copy-on-write.
	// Each snapshot replaces the previous one, whose old versions are freed during the run.
	t.Run("one replaced every second", func(t *testing.T) {
		m.run(t, func(s contender) rates {
			defer clusters[s].takeEvery(t, time.Second, true)()
			return clusters[s].benchNFSFor(t, "rand-write", 2*time.Second)(s)
		})
	})
}

// A snapshotTaker takes snapshots of /main.
type snapshotTaker struct {
	*testCluster
	control bool // run as many commands, but take no snapshot
	taken   int
}

// waitForHeldSpace waits until there are benchSnapshots snapshots, which hold data and metadata.
func (c *snapshotTaker) waitForHeldSpace(t *testing.T) {
	err := testtier.Poll(time.Minute, func() error {
		out, err := c.admin(1, "snapshot", "list", "/main", "-o", "json")
		if err != nil {
			return err
		}
		v := decodeJSON[[]struct {
			Data      uint64 `json:"held_data_bytes"`
			Metadata  uint64 `json:"held_metadata_bytes"`
			Snapshots []struct{}
		}](t, out)[0]
		state := fmt.Sprintf("%d snapshots hold %d bytes of data and %d of metadata", len(v.Snapshots), v.Data, v.Metadata)
		if len(v.Snapshots) != benchSnapshots || v.Data == 0 || v.Metadata == 0 {
			return errors.New(state)
		}
		t.Log(state)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// takeEvery takes snapshots in the background until stop is called or the test ends. If replace
// is set, each replaces the previous one. Otherwise it stops at benchSnapshots.
func (c *snapshotTaker) takeEvery(t *testing.T, period time.Duration, replace bool) (stop func()) {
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
		for next := time.Now(); wait.Sleep(ctx, time.Until(next)) && ctx.Err() == nil && (replace || c.taken < benchSnapshots); c.taken++ {
			next = time.Now().Add(period)
			run("create", c.taken)
			if replace && c.taken > 0 {
				run("delete", c.taken-1)
			}
		}
	})
	t.Cleanup(wg.Wait)
	return func() {
		cancel()
		wg.Wait()
	}
}
