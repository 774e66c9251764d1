package faulttest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// The files of a workload. All clients overwrite a few blocks of the first two. Each
// block of the journal is written once, so no later write can hide its loss.
const (
	smallFile = iota
	largeFile
	journal
	files
)

// blockSizes has the size of each file's blocks. A write of up to 16 KiB travels in the
// Raft log, and a larger one goes to the stores.
var blockSizes = [files]int{512, 20 << 10, 20 << 10}

const sharedBlocks = 2

// A workload is the clients of a cluster and the files on which they work.
type workload struct {
	c        *testCluster
	dir      client.FH
	files    [files]client.FH
	history  history
	tokens   atomic.Uint64                // numbers what is written
	entries  atomic.Int64                 // blocks of the journal
	movingTo atomic.Pointer[[]netip.Addr] // where clients go after NFS4ERR_MOVED
	moved    atomic.Bool                  // the move has ended, and the locks that crossed it have been tested
	lockers  *lockers
	awaited  atomic.Bool // the scenario waits for the clients, so none may stay idle
	ledgers  []*ledger
	streams  []*stream
	began    time.Time
	verifier atomic.Pointer[uint64] // of the first WRITE
	race     race
	duties   duties
	path     string        // of dir
	lease    time.Duration // nfs.lease
	rotation int           // of the versions over the addresses

	ctx         context.Context
	cancel      context.CancelFunc
	wg          sync.WaitGroup
	clients     []*mount // without a role; they write the history
	specialists []*mount // with a role; they have their own checks
	mounted     int      // mounts so far
}

// startWorkload creates the files, and starts the clients.
func startWorkload(c *testCluster) *workload {
	w := &workload{c: c, began: time.Now(), lease: c.machines[0].conf.NFS.Lease, rotation: c.rng.IntN(int(versions))}
	nfs := w.connect()
	defer nfs.Abort()
	main, err := nfs.Walk(c.ctx(), "main")
	c.must(err)
	name := fmt.Sprint(c.rng.Uint64())
	w.dir, w.path = w.mkdir(nfs, main, name), inMain(name)
	for i := range w.files {
		w.files[i] = w.create(nfs, w.dir, fmt.Sprint("file", i), 1<<30)
	}
	w.splitBlob(nfs)
	w.start()
	return w
}

// splitBlob writes zeros to the large file, so that its first block shares a blob with one that the
// clients never overwrite. That blob must outlive the first of its two references.
func (w *workload) splitBlob(nfs *client.Client) {
	file, size := target{fh: w.files[largeFile]}, blockSizes[largeFile]
	w.c.must(errOf(calls4{nfs}.write(w.c.ctx(), file, 0, make([]byte, (sharedBlocks+1)*size), proto.FileSync)))
	w.c.must(errOf(calls4{nfs}.write(w.c.ctx(), file, uint64(size), make([]byte, size), proto.FileSync)))
}

// connect returns a client for the scenario's goroutine.
func (w *workload) connect() *client.Client {
	m := w.newMount(w.c.floating[0], nil)
	w.c.must(m.connect(w.c.ctx()))
	return m.nfs
}

// version returns the versions in turn, from one that the seed has chosen. Each kind of client
// takes them for the addresses from another offset, so every address has clients of every version.
func (w *workload) version(i int) version { return version(i+w.rotation) % versions }

// moving reports whether the volume moves, or has moved since the clients have started.
func (w *workload) moving() bool { return w.movingTo.Load() != nil }

// midMove reports whether the volume moves, so that no client may take a lock.
func (w *workload) midMove() bool { return w.moving() && !w.moved.Load() }

func (w *workload) mkdir(nfs *client.Client, parent client.FH, name string) client.FH {
	dir, err := nfs.Mkdir(w.c.ctx(), parent, name, 0o777)
	w.c.must(err)
	return slices.Clone(dir)
}

func (w *workload) create(nfs *client.Client, dir client.FH, name string, size uint64) client.FH {
	ctx := w.c.ctx()
	f, err := nfs.CreateFile(ctx, dir, name, 0o666)
	w.c.must(err)
	if size > 0 {
		w.c.must(f.Truncate(ctx, size))
	}
	w.c.must(f.Close(ctx))
	return slices.Clone(f.FH())
}

// start mounts every floating address, and the own address of every member of the volume's pool.
// The specialists get a new directory, because their predecessors have left theirs in an unknown state.
func (w *workload) start() {
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.specialists = nil
	w.movingTo.Store(nil)
	w.moved.Store(false)
	nfs := w.connect()
	defer nfs.Abort()
	name := fmt.Sprint("specialists", w.mounted)
	dir, dirPath := w.mkdir(nfs, w.dir, name), path.Join(w.path, name)
	w.startStripedWriter(nfs, dir, dirPath)
	w.startRace(nfs, dir)
	w.startLockers(nfs, dir)
	w.startRelaxed(nfs, dir, dirPath)
	for _, addr := range w.c.floating {
		w.mount(addr, nil)
	}
	for _, m := range w.c.servers() {
		w.mount(m.addr, m)
	}
}

// mount starts the clients of an address. node is the one whose own address it is, or nil.
func (w *workload) mount(addr netip.Addr, node *machine) {
	pause := 300 * time.Millisecond
	if node != nil {
		pause = time.Second
		w.startReaders(node)
		w.startRenewer(node)
	}
	m := w.newMount(addr, node)
	m.version = w.version(len(w.clients))
	w.run(m, func(ctx context.Context) {
		for i := 0; m.perform(ctx, m.next(i)); i++ {
			m.pause(ctx, pause)
		}
	})
}

// run makes work the goroutine of a mount.
func (w *workload) run(m *mount, work func(context.Context)) {
	ctx, cancel := context.WithCancel(w.ctx)
	m.unmount = cancel
	if m.role == "" {
		w.clients = append(w.clients, m)
	} else {
		w.specialists = append(w.specialists, m)
	}
	w.wg.Go(func() {
		defer m.close()
		work(ctx)
	})
}

func (w *workload) newSpecialist(role string, addr netip.Addr, node *machine) *mount {
	m := w.newMount(addr, node)
	m.role = role
	return m
}

// violate reports that the mount has seen something that must not happen.
func (m *mount) violate(format string, args ...any) {
	err := fmt.Errorf("at %.3fs, %s: %s", time.Since(m.w.c.began).Seconds(), m, fmt.Sprintf(format, args...))
	m.w.c.log.Error("VIOLATION: " + err.Error())
	m.w.history.violate(err)
}

func (w *workload) newMount(addr netip.Addr, node *machine) *mount {
	w.mounted++
	return &mount{w: w, id: w.mounted, addr: addr, node: node, rng: rand.New(rand.NewPCG(w.c.rng.Uint64(), 0))}
}

// unmount stops the clients of a node's own address.
func (w *workload) unmount(node *machine) {
	stop := func(m *mount) bool {
		if m.node == node {
			m.unmount()
		}
		return m.node == node
	}
	w.clients, w.specialists = slices.DeleteFunc(w.clients, stop), slices.DeleteFunc(w.specialists, stop)
}

// stop stops all clients. The outcome of their last operations stays unknown.
func (w *workload) stop() {
	w.cancel()
	w.wg.Wait()
}

// awaitProgress waits until every client has completed an operation.
func (w *workload) awaitProgress() {
	since := time.Now()
	w.awaited.Store(true)
	defer w.awaited.Store(false)
	w.c.await(func() string {
		w.c.must(w.history.violated())
		for _, m := range slices.Concat(w.clients, w.specialists) {
			if p := m.progress(); p.completed.Before(since) {
				return fmt.Sprintf("%s does not work: %s", m, p)
			}
		}
		return ""
	})
}

// awaitDuties waits until each kind of specialist has done what it exists for.
func (w *workload) awaitDuties() {
	w.awaited.Store(true)
	defer w.awaited.Store(false)
	if w.duties.pending() != "" {
		w.c.spreadAddresses() // there are no layouts while one node has all addresses
	}
	w.c.await(func() string {
		w.c.must(w.history.violated())
		return w.duties.pending()
	})
}

// readBack adds a read of every block and name that the clients have used to the history, and checks the ledgers and streams.
func (w *workload) readBack() {
	m := w.newMount(w.c.pick(w.c.servers()).addr, nil)
	defer m.close()
	var ops []operation
	blocks, names := w.history.touched()
	for _, b := range blocks {
		ops = append(ops, m.readBlock(b))
	}
	for _, n := range names {
		ops = append(ops, m.nameOperation(n))
	}
	ctx := w.c.ctx()
	for _, op := range ops {
		if !m.perform(ctx, op) {
			w.c.fail("acknowledged data is unreadable: %s", m.progress())
		}
	}
	for _, l := range w.ledgers {
		if !m.audit(ctx, l) {
			w.c.fail("acknowledged data is unreadable: %s", m.progress())
		}
	}
	for _, s := range w.streams {
		if !m.auditStream(ctx, s) {
			w.c.fail("acknowledged data is unreadable: %s", m.progress())
		}
	}
}
