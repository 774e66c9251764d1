package faulttest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/lin"
)

// silentClients is how many clients of a crowd send nothing during the failover.
const silentClients = 30

// TestCrowd mounts a crowd on one floating address, beside the usual clients, and ends the node of that
// address while the crowd writes. All writers must go on within serveWithin, without a timeout of their
// own. Every client must keep its open and its lock, also one that is silent during the failover.
// HAWSER_CLIENTS replaces the number of writers.
func TestCrowd(t *testing.T) {
	size := testtier.Pick(100, 1000)
	if n, err := strconv.Atoi(os.Getenv("HAWSER_CLIENTS")); err == nil {
		size = n
	}
	for _, e := range testtier.Slice(t, 1, endings) {
		onEachRole(t, e.name, func(c *testCluster, victim *machine) {
			cr := newCrowd(c, victim, size+silentClients)
			defer cr.close()
			cr.all("the mount", (*crowdClient).join)
			c.run(sharedWithin)

			writers := cr.clients[:size]
			writing := cr.begin(writers, "WRITE through the failover", (*crowdClient).writeAcrossFault)
			c.runUpTo(5 * time.Millisecond)
			fault := time.Now()
			e.end(victim)
			c.observe(time.Second)
			writing()
			cr.checkStalls(writers, fault)
			cr.checkState()

			c.heal()
			cr.all("the release of the lock", (*crowdClient).release)
			cr.testLocks(false)
		})
	}
}

// A crowd is many clients of one address, in all versions. Each locks its own slot of one file, and counts in it.
type crowd struct {
	c       *testCluster
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	fh      client.FH
	clients []*crowdClient
}

// A crowdClient uses a locker's requests, but keeps its lock for the whole scenario.
type crowdClient struct {
	locker
	slot   wish
	unlock request
	count  lin.Token // what it has last written
}

const crowdFile = "crowd"

// newCrowd returns clients of a node's floating address, which have yet to join.
func newCrowd(c *testCluster, node *machine, size int) *crowd {
	var addr netip.Addr
	for _, a := range c.floating {
		if c.holder(a) == node {
			addr = a
		}
	}
	if !addr.IsValid() {
		c.fail("%s has no floating address", node)
	}
	w := c.load
	nfs := w.connect()
	defer nfs.Abort()
	cr := &crowd{c: c, fh: w.create(nfs, w.dir, crowdFile, uint64(size)*counterSize)}
	cr.ctx, cr.cancel = context.WithCancel(context.Background())
	shared := &lockers{dir: w.dir, fh: cr.fh}
	for i := range size {
		m := w.newMount(addr, nil)
		m.version, m.owner = w.version(i), fmt.Appendf(nil, "crowd %d", i)
		first := uint64(i) * counterSize
		cr.clients = append(cr.clients, &crowdClient{
			life: &life{mount: m}, lockers: shared,
			slot: wish{first: first, last: first + counterSize - 1, exclusive: true},
		})
	}
	return cr
}

// begin makes clients perform a step at the same time. Its result waits for them, and fails the scenario after an error.
func (cr *crowd) begin(clients []*crowdClient, what string, step func(*crowdClient, context.Context) error) (await func()) {
	ctx, cancel := context.WithTimeout(cr.ctx, patience)
	errs := make([]error, len(clients))
	for i, k := range clients {
		cr.running.Go(func() {
			k.begin(what)
			errs[i] = step(k, ctx)
			k.complete()
		})
	}
	return func() {
		defer cancel()
		cr.running.Wait()
		for i, err := range errs {
			if err != nil {
				cr.c.fail("%s fails for %s, number %d of the crowd: %v", what, clients[i], i, err)
			}
		}
	}
}

// all makes all clients perform a step, and waits for them.
func (cr *crowd) all(what string, step func(*crowdClient, context.Context) error) {
	began := time.Now()
	cr.begin(cr.clients, what, step)()
	cr.c.note("%s has taken %v for %d clients", what, time.Since(began), len(cr.clients))
}

func (cr *crowd) close() {
	cr.cancel()
	cr.running.Wait()
	for _, k := range cr.clients {
		k.close()
	}
}

// checkStalls checks that the clients have reconnected, and have completed their last step within serveWithin of the fault.
func (cr *crowd) checkStalls(clients []*crowdClient, fault time.Time) {
	var longest time.Duration
	for _, k := range clients {
		longest = max(longest, k.progress().completed.Sub(fault))
		if k.connected.Before(fault) {
			cr.c.fail("%s has worked %s, which is older than the fault", k, k.connection())
		}
	}
	cr.c.note("%d clients of the crowd have reconnected and written within %v", len(clients), longest)
	if longest > serveWithin {
		cr.c.fail("the crowd has waited for %v", longest)
	}
}

// checkState checks that all locks are held before their silent owners return, and that all stateids and writes have survived.
func (cr *crowd) checkState() {
	cr.testLocks(true)
	cr.all("the check of the state", (*crowdClient).check)
}

// testLocks checks through another address that every slot is locked, or that none is.
func (cr *crowd) testLocks(want bool) {
	m := cr.c.load.newMount(cr.c.running()[0].addr, nil)
	defer m.close()
	ctx := cr.c.ctx()
	cr.c.must(m.connect(ctx))
	for i, k := range cr.clients {
		conflict, err := m.nfs.TestLock(ctx, cr.fh, "tester", k.slot.lockRange())
		cr.c.must(err)
		if locked := conflict != nil; locked != want {
			cr.c.fail("the slot of %s, number %d of the crowd, is locked: %v, want %v", k, i, locked, want)
		}
	}
}

// join mounts the client, opens the file, takes the lock and writes.
func (k *crowdClient) join(ctx context.Context) error {
	err := k.connect(ctx)
	if err == nil && k.version != v3 {
		k.file, _, err = k.nfs.Open(ctx, k.dir, crowdFile, &client.OpenHow{Access: proto.ShareAccessBoth})
	}
	if err != nil {
		return err
	}
	var lock request
	lock, k.unlock = k.requestsFor(k.slot, 0)
	if err := lock(ctx); err != nil {
		return err
	}
	return k.write(ctx)
}

// write raises the count under the lock's stateid.
func (k *crowdClient) write(ctx context.Context) error {
	file := target{fh: k.fh}
	if k.file != nil {
		file.state, _ = k.file.LockStateid(lockOwner(0))
	}
	k.count++
	for {
		_, err := k.calls.write(ctx, file, k.slot.first, filled(k.count, counterSize), proto.FileSync)
		if !errors.Is(err, proto.ErrDelay) { // only NFSv3 leaves that to its caller
			return err
		}
		k.pause(ctx, 100*time.Millisecond)
	}
}

// writeAcrossFault makes one write that meets the fault, and another that follows it.
func (k *crowdClient) writeAcrossFault(ctx context.Context) error {
	if err := k.write(ctx); err != nil {
		return err
	}
	k.pause(ctx, 400*time.Millisecond)
	return k.write(ctx)
}

// check reads the count under the open's stateid, and raises it. The client must still have its first client id.
func (k *crowdClient) check(ctx context.Context) error {
	file := target{fh: k.fh}
	if k.file != nil {
		file.state = k.file.Stateid()
	}
	data, err := k.calls.read(ctx, file, k.slot.first, counterSize)
	if err != nil {
		return err
	}
	if got := tokenOf(data, counterSize); got != k.count {
		return fmt.Errorf("an acknowledged write is lost: the count is %d, want %d", got, k.count)
	}
	if _, _, restarts := k.nfs.Stats(); restarts > 0 {
		return errors.New("the server has lost its client id")
	}
	return k.write(ctx)
}

// release releases the lock and closes the file.
func (k *crowdClient) release(ctx context.Context) error {
	err := k.unlock(ctx)
	if err != nil || k.file == nil {
		return err
	}
	return k.file.Close(ctx)
}
