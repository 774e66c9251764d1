package lin

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

func checkCutOffReads(t *testing.T, c *testCluster) {
	rec := recordCutOffReads(t, c, makePlace(t, c.nodes[0].nfs, "main", "cut-off", proto.FileSync), false)
	if !check(t, "blocks", Blocks, rec) {
		t.Error("reads through a node that was cut off are not linearizable")
		show(t, Blocks, rec)
	}
}

// recordCutOffReads cuts off each node in turn while it has a read lease. It then writes through another
// node, and at once reads through the first, which still has its serving lease. Clients that work
// at random miss that moment, because those of a node that is cut off soon wait for their own writes.
// With opens, the reader has the file open, which a relaxed read needs in order to lag.
func recordCutOffReads(t *testing.T, c *testCluster, at *place, opens bool) *Recorder {
	rec := NewRecorder()
	for i := range c.nodes {
		newWorker := func(node int) *worker {
			return &worker{t: t, id: node, addr: c.nodes[node].nfs, rec: rec, at: at, done: new(atomic.Int64)}
		}
		reader, writer := newWorker(i), newWorker((i+1)%len(c.nodes))
		read, write := Block{Block: i}, Block{Block: i, Write: true}
		writer.insist(write)
		if opens {
			reader.holdOpen(at.files[read.File])
		}
		for range 10 { // the first read asks for the lease
			reader.insist(read)
			time.Sleep(2 * time.Millisecond)
		}
		c.net.cut(i, true, true)
		writer.insist(write)
		// A correct node answers only after the cut has ended, unless the write has reached it.
		healed := make(chan struct{})
		time.AfterFunc(200*time.Millisecond, func() {
			c.net.heal(i)
			close(healed)
		})
		reader.insist(read)
		<-healed
		reader.drop()
		writer.drop()
		c.healthy()
	}
	return rec
}

// holdOpen makes w read under an open of a file.
func (w *worker) holdOpen(file client.FH) {
	testtier.Eventually(w.t, "a session", w.connect)
	f, _, err := w.c.OpenFH(w.t.Context(), file, proto.ShareAccessRead)
	if err == nil { // otherwise the next history has to show the lag
		w.open = f.Stateid()
	}
}

// insist accesses a block until that succeeds.
func (w *worker) insist(b Block) {
	w.t.Helper()
	guard := time.Now().Add(testtier.Guard)
	for before := w.done.Load(); w.done.Load() == before; {
		if time.Now().After(guard) {
			w.t.Fatalf("%+v does not succeed at %s", b, w.addr)
		}
		if w.connect() {
			w.access(b)
		}
	}
}
