package lin

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// startWorkers adds a workload to a crew, whose workers repeat op.
func (c *testCluster) startWorkers(cr *crew, name string, at *place, perNode int, seed uint64, op func(*worker)) *Recorder {
	load := cr.addWorkload(name, 100*int64(perNode))
	for i, n := range c.nodes {
		for j := range perNode {
			id := i*perNode + j
			w := &worker{t: cr.t, id: id, addr: n.nfs, rng: rand.New(rand.NewPCG(seed, uint64(id))), rec: load.rec, at: at, done: &load.answered}
			cr.start(func(stop <-chan struct{}) { w.work(func() { op(w) }, stop) })
		}
	}
	return load.rec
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
	const histories = 200
	for try := range uint64(histories) {
		if !check(t, what, m, record(try)) || t.Failed() {
			return
		}
	}
	t.Fatalf("all %d histories of %s passed as linearizable", histories, what)
}

// checkTree checks a fixed number of operations on one tree, by a client of each node.
func checkTree(t *testing.T, c *testCluster, volume string, seed uint64) {
	at := makePlace(t, c.nodes[0].nfs, volume, "tree", proto.FileSync)
	cr := newCrew(t)
	load := cr.addWorkload("tree", testtier.Pick[int64](200, 600))
	rec := load.rec
	for i, n := range c.nodes {
		s := &survivor{
			t: t, id: i, addr: n.nfs, rng: rand.New(rand.NewPCG(seed, uint64(i))), rec: rec,
			work: &treeWorker{dirs: at.dirs}, done: &load.answered, longest: new(atomic.Int64),
		}
		cr.start(s.run)
	}
	cr.finish()
	if !check(t, "tree", Trees, rec) {
		t.Error("operations on names and handles are not linearizable")
		show(t, Trees, rec)
	}
}

// TestCluster kills, freezes and partitions nodes while clients of every node work, and checks
// that their history is linearizable. HAWSER_LIN repeats that for a duration, and
// HAWSER_LIN_SEED sets the seed of the clients and faults. HAWSER_LIN_SHOW names a
// directory for a history that fails the check.
func TestCluster(t *testing.T) {
	testtier.FullOnly(t)
	seed := chooseSeed(t)
	c := startCluster(t, nil)

	// The relaxed class is not linearizable by design: its readers use no read index.
	t.Run("the check detects the relaxed class", func(t *testing.T) {
		findViolation(t, "blocks", Blocks, func(try uint64) *Recorder {
			return recordCutOffReads(t, c, makePlace(t, c.nodes[0].nfs, "relaxed", fmt.Sprint("cut-off-", try), proto.Unstable), true)
		})
	})
	t.Run("reads through a node that has just been cut off", func(t *testing.T) { checkCutOffReads(t, c) })
	for _, volume := range []string{"main", "relaxed"} {
		t.Run("names and opens by handle in "+volume, func(t *testing.T) { checkTree(t, c, volume, seed) })
	}

	eachPart(t, func(part uint64) {
		at := makePlace(t, c.nodes[0].nfs, "main", fmt.Sprint("part-", part), proto.FileSync)
		relaxed := makePlace(t, c.nodes[0].nfs, "relaxed", fmt.Sprint("part-", part), proto.Unstable)
		cr := newCrew(t)
		blockRec := c.startWorkers(cr, "blocks", at, 2, seed, (*worker).block)
		nameRec := c.startWorkers(cr, "strict names", at, 2, seed+1, (*worker).name)
		relaxedRec := c.startWorkers(cr, "relaxed names", relaxed, 1, seed+2, (*worker).name)
		closed := cr.addWorkload("relaxed files", 5)
		for i, n := range c.nodes {
			k := &relaxedClient{
				t: t, rng: rand.New(rand.NewPCG(seed, uint64(100+i))), dir: relaxed.dirs[0],
				addr: [2]string{n.nfs, c.nodes[(i+1)%len(c.nodes)].nfs}, closed: &closed.answered,
			}
			cr.start(k.run)
		}
		cr.endure(rand.New(rand.NewPCG(seed, part)), c.injectFault)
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
	})
}
