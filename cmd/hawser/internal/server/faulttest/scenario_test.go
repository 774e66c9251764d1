package faulttest

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/powerloss"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// resumeSyncs makes syncs work, which fail if an earlier test has cut the power and has ended.
func resumeSyncs(t *testing.T) {
	if err := powerloss.Resume(); err != nil {
		t.Fatal(err)
	}
}

// suspendSyncsAfter stops watching syncs when a test ends, because a later one may run scenarios in child processes.
func suspendSyncsAfter(t *testing.T) {
	t.Cleanup(func() {
		if err := powerloss.Suspend(); err != nil {
			t.Error(err)
		}
	})
}

// scenario runs play as a subtest, on a cluster that it must form first, and then makes
// the final checks.
func scenario(t *testing.T, name string, seed uint64, play func(*testCluster)) {
	if testing.Short() {
		t.Skip("runs whole clusters")
	}
	// A test whose scenarios are all skipped must not report a pass.
	isOfThisTest := func(scenario string) bool { return strings.HasPrefix(scenario, t.Name()+"/") }
	if !slices.ContainsFunc(gate, isOfThisTest) {
		testtier.FullOnly(t)
	}
	suspendSyncsAfter(t)
	t.Run(name, func(t *testing.T) {
		if !slices.Contains(gate, t.Name()) {
			testtier.FullOnly(t)
		}
		resumeSyncs(t)
		log := &logBuffer{}
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("seed %d; the nodes' log is in %s; replay with:\n%s", seed, log.save(), replayCommand(t, seed))
			}
		})
		// Virtual time stops while a goroutine spins or waits for a mutex.
		frozen := time.AfterFunc(5*testtier.Guard, func() {
			debug.SetTraceback("all")
			panic(fmt.Sprintf("the scenario hangs; the nodes' log is in %s; replay with:\n%s", log.save(), replayCommand(t, seed)))
		})
		defer frozen.Stop()
		dir := scratchDir(t)
		rng := newRand(t.Name(), seed)
		bubble.Test(t, func(t *testing.T) {
			c := &testCluster{t: t, dir: dir, rng: rng, lan: memnet.NewLAN(rng.Uint64()), log: log.logger(), logText: log, began: time.Now()}
			c.options = optionsOf(t.Name(), seed)
			defer c.close()
			play(c)
			c.finish()
		})
	})
}

// gate lists the scenarios that `make test` runs. All others need the wide or the full tier.
var gate = []string{
	"TestThreeNodeLinks/drop/together/ba-ca",    // nobody can call the leader
	"TestThreeNodeLinks/lose/together/ab-bc-ca", // no majority
	"TestLostReplies/kill/volume-leader",
	"TestCrashAfterClose/lost",
	"TestCounts/commits",
	"TestEpochs/first",
	"TestStoreFaults/failing/follower",
	"TestNodeDataFaults/full/both-leader",
	"TestWipedReplica/group1/volume-leader",
	"TestFrozen/long/both-leader",
	"TestPowerCuts/all/both-leader",
}

// single runs a test that is one scenario.
func single(t *testing.T, play func(*testCluster)) { scenario(t, "three", testtier.Seed(t), play) }

// onEachRole runs a scenario of three nodes once for each role that its victim can have.
// The wide tier runs one of the roles.
func onEachRole(t *testing.T, name string, play func(c *testCluster, victim *machine)) {
	onEachRoleWith(t, name, func(*testCluster) {}, play)
}

// A role is the position of a victim in the result of arrange.
type role struct {
	name   string
	apart  bool
	victim int
}

var roles = []role{{"both-leader", false, 0}, {"zero-leader", true, 0}, {"volume-leader", true, 1}, {"follower", true, 2}}

// onEachRoleWith is onEachRole with a function that prepares the cluster before it is formed.
func onEachRoleWith(t *testing.T, name string, prepare func(*testCluster), play func(c *testCluster, victim *machine)) {
	for _, role := range testtier.Slice(t, 1, roles) {
		scenario(t, name+"/"+role.name, testtier.Seed(t), func(c *testCluster) {
			prepare(c)
			c.form(3)
			play(c, c.arrange(role.apart)[role.victim])
		})
	}
}

func replayCommand(t *testing.T, seed uint64) string {
	return fmt.Sprintf("HAWSER_TIER=full HAWSER_SEED=%d go test -v -run '^%s$' ./cmd/hawser/internal/server/faulttest", seed, t.Name())
}

// scratchDir returns a temporary directory, in memory if there is room: the nodes sync often.
func scratchDir(t *testing.T) string {
	const shm = "/dev/shm"
	var fs unix.Statfs_t
	if unix.Statfs(shm, &fs) != nil || fs.Bavail*uint64(fs.Bsize) < 8<<30 {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(shm, "hawser-faults-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// A logBuffer keeps the log of all nodes, for the case that the scenario fails.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// logger returns a logger that writes to b. With HAWSER_TEST_LOG, it prints debug records instead.
func (b *logBuffer) logger() *slog.Logger {
	if os.Getenv("HAWSER_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return slog.New(slog.NewTextHandler(b, nil))
}

// save writes the log to a temporary file and returns its name.
func (b *logBuffer) save() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	f, err := os.CreateTemp("", "hawser-faults-*.log")
	if err == nil {
		defer f.Close()
		_, err = f.Write(b.text.Bytes())
	}
	if err != nil {
		return fmt.Sprintf("no file (%v)", err)
	}
	return f.Name()
}
