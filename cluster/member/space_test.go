package member

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/diskwatch"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/stall"
)

// TestFullDisks fills the disks of three nodes, one after the other. A volume stops growing
// only when its quorum needs a full node, and only then is the reserve spent.
func TestFullDisks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const size, reserve = 1 << 30, 64 << 10
		nodes := votingCluster(t, 3, threeCopies)
		var free [3]atomic.Uint64
		for i, n := range nodes {
			free[i].Store(size)
			nodes[i] = restartWith(t, n, 1, nil, func(c *Config) {
				c.ReserveBytes = reserve
				c.DiskUsage = func(string) (uint64, uint64, error) { return size, free[i].Load(), nil }
			})
		}
		check := func(when string, short, blocked bool, held int64) {
			t.Helper()
			for end := time.Now().Add(2 * reportLifetime); time.Now().Before(end); time.Sleep(stall.Interval) {
				if !blocked && held == reserve && slices.ContainsFunc(nodes, func(n *testNode) bool { return short && n.MetadataFull(1) }) {
					t.Fatalf("%s: the volume was blocked for a moment", when)
				}
			}
			for _, n := range nodes {
				d := n.Status().Details
				if d.Has(problem.NodeDataShort) != short || d.Has(problem.MetadataFull) != blocked || n.MetadataFull(1) != blocked {
					t.Fatalf("%s: %s has the problems %q, blocked: %v", when, n.Self(), d.Texts(), n.MetadataFull(1))
				}
			}
			if info, err := os.Stat(filepath.Join(nodes[0].dir, diskwatch.ReserveFile)); err != nil || info.Size() != held {
				t.Fatalf("%s: the reserve is %+v, %v; want %d bytes", when, info, err, held)
			}
		}
		check("with space", false, false, reserve)
		free[1].Store(200 << 20)
		check("with one node short", true, false, reserve)
		free[0].Store(0)
		check("with one node full", true, false, reserve)
		if v, err := nodes[0].Volume(1); err != nil || v.Commit(t.Context(), createFile("old")) != nil {
			t.Fatalf("a file cannot be created although a quorum has space: %v", err)
		}
		free[1].Store(0)
		check("with two nodes full", true, true, reserve/4)
		checkOnlyGrowthIsRefused(t, nodes[2])
		free[0].Store(size)
		free[1].Store(size)
		check("after deletions", false, false, reserve)
		free[0].Store(0)
		nodes[2].stop(t)
		nodes = nodes[:2]
		check("with one node full and one down", true, true, reserve/4)
	})
}

func createFile(name string) volume.Create {
	return volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, How: volume.Unchecked, Gen: 1}
}

func checkOnlyGrowthIsRefused(t *testing.T, n *testNode) {
	t.Helper()
	v, err := n.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []fsm.Body{
		createFile("new"), createFile("\xff"),
		volume.Link{Name: "a"},
		volume.SetXattr{Name: "a"},
		volume.Clone{},
		volume.BeginRestore{},
		volume.ImportObjects{},
		volume.StageUpdates{},
		volume.Extract{},
	} {
		if err := v.Commit(t.Context(), c); !errors.Is(err, cluster.ENOSPC) {
			t.Errorf("%T: got %v, want ENOSPC", c, err)
		}
	}
	for _, c := range []fsm.Body{createFile("old"), volume.Remove{Dir: cluster.RootIno, Name: "old"}, volume.StepRestore{ID: 1}} {
		if err := v.Commit(t.Context(), c); errors.Is(err, cluster.ENOSPC) {
			t.Errorf("%T is refused: %v", c, err)
		}
	}
}

// A node without a reserve starts if it has temporary files, and otherwise names the remedy.
func TestFreeSpaceToStart(t *testing.T) {
	dir := t.TempDir()
	transfer, state := filepath.Join(dir, "groups", "1", group.TransferDir), filepath.Join(dir, "groups", "1", "state")
	if err := errors.Join(os.MkdirAll(transfer, 0o700), os.MkdirAll(state, 0o700)); err != nil {
		t.Fatal(err)
	}
	err := freeSpaceToStart(dir, func(string) (size, free uint64, _ error) {
		if _, err := os.Stat(transfer); err != nil {
			free = 1 << 29
		}
		return 1 << 30, free, nil
	})
	if err != nil {
		t.Errorf("with an unfinished transfer: %v", err)
	}
	err = freeSpaceToStart(dir, func(string) (size, free uint64, _ error) { return 1 << 30, 0, nil })
	if !errors.Is(err, cluster.ENOSPC) {
		t.Errorf("with nothing to remove: got %v, want ENOSPC", err)
	}
	if _, err := os.Stat(state); err != nil {
		t.Error(err)
	}
}

func TestLogLimitFollowsTheDisk(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		space      diskwatch.Space
		used, want int64
	}{
		{diskwatch.Space{}, 0, defaultLogLimit},
		{diskwatch.Space{Size: 1000 * gib, Free: 500 * gib}, 0, defaultLogLimit},
		{diskwatch.Space{Size: 10 * gib, Free: 9 * gib}, 0, gib},
		{diskwatch.Space{Size: 1000 * gib, Free: gib}, 7 * gib, 2 * gib},
		{diskwatch.Space{Size: 1000 * gib}, 0, minLogLimit},
	} {
		if got := new(Config).logLimit(c.space, c.used); got != c.want {
			t.Errorf("%+v with %d bytes of logs: limit %d, want %d", c.space, c.used, got, c.want)
		}
	}
}
