package lin

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// run runs op on workers of every node until stop is closed.
func run(t *testing.T, c *testCluster, at *place, each int, seed uint64, op func(*worker), stop <-chan struct{}) *Recorder {
	rec := NewRecorder()
	var wg sync.WaitGroup
	var done, unknown atomic.Int64
	for i, n := range c.nodes {
		for j := range each {
			id := i*each + j
			w := &worker{
				t: t, id: id, addr: n.nfs, rng: rand.New(rand.NewPCG(seed, uint64(id))), rec: rec, at: at,
				done: &done, unknown: &unknown,
			}
			wg.Go(func() { w.work(func() { op(w) }, stop) })
		}
	}
	wg.Wait()
	t.Logf("%d operations, %d of unknown outcome", done.Load(), unknown.Load())
	return rec
}

// check reports whether a history is linearizable. It fails the test if the checker times out.
func check(t *testing.T, what string, m porcupine.Model, r *Recorder) bool {
	t.Helper()
	begin := time.Now()
	result := porcupine.CheckOperationsTimeout(m, r.History(), testtier.Guard)
	t.Logf("%s: %s after %v", what, result, time.Since(begin).Round(time.Millisecond))
	if result == porcupine.Unknown {
		t.Errorf("%s: too hard to check", what)
	}
	return result == porcupine.Ok
}

// show writes a history as HTML, and its non-linearizable part as text, to the directory
// HAWSER_LIN_SHOW.
func show(t *testing.T, m porcupine.Model, r *Recorder) {
	dir := os.Getenv("HAWSER_LIN_SHOW")
	if dir == "" {
		return
	}
	if m.Partition != nil {
		for _, part := range m.Partition(r.History()) {
			if porcupine.CheckOperations(m, part) {
				continue
			}
			slices.SortFunc(part, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
			var text []byte
			for _, o := range part {
				text = fmt.Appendf(text, "%d %d %d %+v %+v\n", o.Call, o.Return, o.ClientId, o.Input, o.Output)
			}
			_, info := porcupine.CheckOperationsVerbose(m, part, 30*time.Second)
			for _, done := range info.PartialLinearizationsOperations()[0] {
				text = fmt.Appendf(text, "possible: %d operations, then %+v\n", len(done), done[max(0, len(done)-4):])
			}
			if err := os.WriteFile(dir+"/history.txt", text, 0o600); err != nil {
				t.Error(err)
			}
		}
	}
	_, info := porcupine.CheckOperationsVerbose(m, r.History(), 30*time.Second)
	if err := porcupine.VisualizePath(m, info, dir+"/history.html"); err != nil {
		t.Error(err)
	}
}

// findViolation records histories until one is not linearizable, which shows that the
// check can fail.
func findViolation(t *testing.T, what string, m porcupine.Model, record func(try uint64) *Recorder) {
	t.Helper()
	guard := time.Now().Add(testtier.Guard)
	for try := uint64(0); check(t, what, m, record(try)) && !t.Failed(); try++ {
		if time.Now().After(guard) {
			t.Fatalf("all %d histories of %s passed as linearizable", try+1, what)
		}
	}
}

func closedAfter(d time.Duration) <-chan struct{} {
	stop := make(chan struct{})
	time.AfterFunc(d, func() { close(stop) })
	return stop
}

// checkTree checks a fixed number of operations on one tree, by a client of each node.
func checkTree(t *testing.T, c *testCluster, volume string, seed uint64) {
	operations := testtier.Pick[int64](200, 600)
	at := makePlace(t, c.nodes[0].nfs, volume, "tree", proto.FileSync)
	rec, stop := NewRecorder(), make(chan struct{})
	var wg sync.WaitGroup
	var done, longest atomic.Int64
	for i, n := range c.nodes {
		s := &survivor{
			t: t, id: i, addr: n.nfs, rng: rand.New(rand.NewPCG(seed, uint64(i))), rec: rec,
			work: &treeWorker{dirs: at.dirs}, done: &done, longest: &longest,
		}
		wg.Go(func() { s.run(stop) })
	}
	for done.Load() < operations && !t.Failed() {
		time.Sleep(10 * time.Millisecond)
	}
	close(stop)
	wg.Wait()
	if !check(t, "tree", Trees, rec) {
		t.Error("operations on names and handles are not linearizable")
		show(t, Trees, rec)
	}
}

// durationAndSeed returns the test's duration and random seed.
func durationAndSeed(t *testing.T) (length time.Duration, seed uint64) {
	t.Helper()
	length, seed = testtier.Pick(5*time.Second, 15*time.Second), testtier.Seed(t)
	if s := os.Getenv("HAWSER_LIN"); s != "" {
		d, err := time.ParseDuration(s)
		if err != nil {
			t.Fatal(err)
		}
		length = d
	}
	if s := os.Getenv("HAWSER_LIN_SEED"); s != "" {
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		seed = n
	}
	t.Logf("HAWSER_LIN=%v HAWSER_LIN_SEED=%d", length, seed)
	return length, seed
}

// TestCluster kills, freezes and partitions nodes while clients of every node work, and checks
// that their history is linearizable. HAWSER_LIN sets the duration (5s in the gate, otherwise
// 15s), and HAWSER_LIN_SEED the seed of the clients and faults. HAWSER_LIN_SHOW names a
// directory for a history that fails the check.
func TestCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("runs a cluster of processes for a while")
	}
	length, seed := durationAndSeed(t)
	c := startCluster(t, nil)

	// The relaxed class is not linearizable by design: readers use no read index, and UNSTABLE
	// writes become visible on other nodes later.
	t.Run("the check detects the relaxed class", func(t *testing.T) {
		findViolation(t, "blocks", Blocks, func(try uint64) *Recorder {
			at := makePlace(t, c.nodes[0].nfs, "relaxed", fmt.Sprint("unstable-", try), proto.Unstable)
			return run(t, c, at, 1, seed+try, (*worker).block, closedAfter(time.Second/2))
		})
	})
	t.Run("reads through a node that has just been cut off", func(t *testing.T) { checkCutOffReads(t, c) })
	for _, volume := range []string{"main", "relaxed"} {
		t.Run("names and opens by handle in "+volume, func(t *testing.T) { checkTree(t, c, volume, seed) })
	}

	for left := length; left > 0 && !t.Failed(); left -= 15 * time.Second {
		// A long run is checked in parts. The model starts each part from an empty state, so
		// each part needs its own files.
		at := makePlace(t, c.nodes[0].nfs, "main", left.String(), proto.FileSync)
		relaxed := makePlace(t, c.nodes[0].nfs, "relaxed", left.String(), proto.Unstable)
		now := min(left, 15*time.Second)
		stop, calm := make(chan struct{}), make(chan struct{})
		var wg sync.WaitGroup
		var blockRec, nameRec, relaxedRec *Recorder
		wg.Go(func() { c.injectFaults(rand.New(rand.NewPCG(seed, uint64(left))), calm) })
		wg.Go(func() { blockRec = run(t, c, at, 2, seed, (*worker).block, stop) })
		wg.Go(func() { nameRec = run(t, c, at, 2, seed+1, (*worker).name, stop) })
		wg.Go(func() { relaxedRec = run(t, c, relaxed, 1, seed+2, (*worker).name, stop) })
		var closed, lost atomic.Int64
		for i, n := range c.nodes {
			k := &relaxedClient{
				t: t, rng: rand.New(rand.NewPCG(seed, uint64(100+i))), dir: relaxed.dirs[0],
				addr: [2]string{n.nfs, c.nodes[(i+1)%len(c.nodes)].nfs}, closed: &closed, lost: &lost,
			}
			wg.Go(func() { k.run(stop) })
		}
		time.Sleep(now)
		close(calm)
		time.Sleep(2 * time.Second)
		close(stop)
		wg.Wait()
		t.Logf("relaxed: %d files written, closed and read elsewhere, %d writes done again", closed.Load(), lost.Load())
		if !check(t, "blocks", Blocks, blockRec) {
			t.Error("reads and writes of blocks are not linearizable")
			show(t, Blocks, blockRec)
		}
		for what, rec := range map[string]*Recorder{"strict names": nameRec, "relaxed names": relaxedRec} {
			if !check(t, what, Directories, rec) {
				t.Errorf("operations on %s are not linearizable", what)
				show(t, Directories, rec)
			}
		}
		c.healthy()
	}
}
