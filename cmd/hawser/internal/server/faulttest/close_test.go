package faulttest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// TestCrashAfterClose checks that a seal names the client that it waits for, and that a CLOSE
// ends the wait even if all nodes lose power just after the reply. The other scenarios check
// what else can meet the record of a close that a crash has lost.
func TestCrashAfterClose(t *testing.T) {
	scenario(t, "seal", testtier.Seed(t), func(c *testCluster) {
		w := newWorld(c, 3)
		defer w.unmount()
		const dir = "three/set"
		w.mkdir(dir)
		nfs := w.nfs()
		f, err := nfs.CreateFile(w.ctx(), w.parent(nfs, dir+"/f"), "f", 0o644)
		w.must(err)
		administer(w, w.admin().Seal, inMain(dir))
		w.await(func() string {
			d := administer(w, w.admin().Dataset, inMain(dir))
			if strings.Contains(d.Reason, "at 10.0.0.200") && strings.Contains(d.Reason, dir+"/f") {
				return ""
			}
			return "the seal does not name the client and its file: " + d.Reason
		})
		w.must(f.Close(w.ctx()))
		for _, m := range w.machines {
			m.powerOff()
		}
		for _, m := range w.machines {
			m.start()
		}
		w.await(func() string { return w.unlessInState(dir, api.DatasetSealed) })
	})
	scenario(t, "roll-call", testtier.Seed(t), sealAfterLostClose)
	scenario(t, "share", testtier.Seed(t), denyAfterLostClose)
	scenario(t, "reopen", testtier.Seed(t), crashAfterReopen)
	scenario(t, "rules", testtier.Seed(t), rulesAfterLostClose)
	scenario(t, "move", testtier.Seed(t), moveAfterLostClose)
	scenario(t, "nlm-share", testtier.Seed(t), shareAfterLostClose)
	scenario(t, "second-crash", testtier.Seed(t), crashInRollCall)
	if testtier.Full() {
		scenario(t, "removal", testtier.Seed(t), removeAfterLostClose)
	}
}

// clientOf returns the world's client of a node.
func (w *world) clientOf(m *machine) *client.Client {
	for w.sessions[m] == nil {
		w.nfs()
	}
	return w.sessions[m]
}

func (w *world) openNew(nfs *client.Client, name string) *client.File {
	f, err := nfs.CreateFile(w.ctx(), w.parent(nfs, name), path.Base(name), 0o666)
	w.must(err)
	return f
}

// loseClose closes a file, and restarts its node before that has deleted the record.
func (w *world) loseClose(m *machine, f *client.File) {
	w.must(f.Close(w.ctx()))
	m.kill()
	m.start()
}

// awaitRollCall waits until a client that has never reclaimed its state has done so.
func (w *world) awaitRollCall(nfs *client.Client) {
	w.t.Helper()
	w.await(func() string {
		if _, _, restarts := nfs.Stats(); restarts == 0 {
			return "the client has not been asked to reclaim: " + describe(calls4{nfs}.renew(w.ctx()))
		}
		return ""
	})
}

// hasStates reports whether any client has a recorded open or a lock.
func (w *world) hasStates() bool {
	replica, err := w.leader(mainVolume).node.Member().Volume(mainVolume)
	w.must(err)
	_, some := replica.View().AnyClient()
	return some
}

// sealAfterLostClose lets a seal meet a lost close. The client's other opens must stay usable, also that of
// a file without a name, and a rival must never get its lock.
func sealAfterLostClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	const dir = "three/set"
	w.mkdir(dir)
	node := w.pick(w.machines)
	nfs := w.clientOf(node)
	idle, locked, unlinked := w.openNew(nfs, "three/idle"), w.openNew(nfs, "three/locked"), w.openNew(nfs, "three/unlinked")
	whole := client.Range{Type: proto.WriteLt, Length: ^uint64(0)}
	w.must(locked.Lock(w.ctx(), "holder", whole))
	w.must(errOf(nfs.Remove(w.ctx(), w.parent(nfs, "three/unlinked"), "unlinked")))
	rival := w.openNew(w.clientOf(w.except(node)[0]), "three/locked")
	w.loseClose(node, w.openNew(nfs, dir+"/f"))

	var stop, stolen atomic.Bool
	var trying sync.WaitGroup
	defer stop.Store(true)
	w.await(func() string { return describe(calls4{nfs}.renew(w.ctx())) })
	administer(w, w.admin().Seal, inMain(dir))
	trying.Go(func() {
		for !stop.Load() && !stolen.Load() {
			stolen.Store(rival.Lock(w.ctx(), "rival", whole) == nil)
		}
	})
	w.awaitRollCall(nfs)
	stop.Store(true)
	trying.Wait()
	if stolen.Load() || rival.Lock(w.ctx(), "rival", whole) == nil {
		w.fail("mutual exclusion is broken: a rival has got the lock of a client in a roll call")
	}
	w.await(func() string { return w.unlessInState(dir, api.DatasetSealed) })
	for _, f := range []*client.File{idle, locked, unlinked} {
		w.must(f.WriteAll(w.ctx(), 0, []byte("later")))
	}
	w.must(locked.Unlock(w.ctx(), "holder", whole))
	w.must(rival.Lock(w.ctx(), "rival", whole))
}

func describe(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// denyAfterLostClose opens files with a deny mode through a second node: just after their close, after the
// loss of their close, and while they are open. Only the last may be refused.
func denyAfterLostClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	node := w.pick(w.machines)
	nfs, other := w.clientOf(node), w.clientOf(w.except(node)[0])
	dir := w.parent(other, "three/f")
	deny := func(name string) error {
		_, _, err := other.Open(w.ctx(), dir, name, &client.OpenHow{Access: proto.ShareAccessRead, Deny: proto.ShareDenyWrite})
		return err
	}
	w.must(w.openNew(nfs, "three/closed").Close(w.ctx()))
	w.must(deny("closed"))

	open := w.openNew(nfs, "three/open")
	w.loseClose(node, w.openNew(nfs, "three/lost"))
	w.await(func() string { return describe(calls4{nfs}.renew(w.ctx())) })
	var renewal sync.WaitGroup
	renewal.Go(func() {
		time.Sleep(2 * time.Second)
		_ = calls4{nfs}.renew(w.ctx()) // the open below depends on it
	})
	err := deny("lost")
	renewal.Wait()
	w.must(err)
	if err := deny("open"); !errors.Is(err, proto.ErrShareDenied) {
		w.fail("denying writes to a file that is open for writing: got %v", err)
	}
	w.must(open.WriteAll(w.ctx(), 0, []byte("later")))
}

// removeAfterLostClose removes a file whose close was lost. It must be freed while its client stays.
func removeAfterLostClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	node := w.pick(w.machines)
	nfs := w.clientOf(node)
	w.loseClose(node, w.openNew(nfs, "three/lost"))
	w.must(errOf(nfs.Remove(w.ctx(), w.parent(nfs, "three/lost"), "lost")))
	for began := time.Now(); w.hasStates(); w.renewLeases() {
		if time.Since(began) > 2*time.Duration(volume.HoldTime) {
			w.fail("the removed file still counts as open")
		}
		time.Sleep(5 * time.Second)
	}
	w.awaitRollCall(nfs)
}

// crashAfterReopen opens and closes a file repeatedly with one owner, and crashes the node while it is open.
// The next CLOSE must leave no record.
func crashAfterReopen(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	node := w.pick(w.machines)
	nfs := w.clientOf(node)
	f := w.openNew(nfs, "three/log")
	dir := w.parent(nfs, "three/log")
	for range 6 {
		w.must(f.Close(w.ctx()))
		var err error
		f, _, err = nfs.Open(w.ctx(), dir, "log", &client.OpenHow{Access: proto.ShareAccessWrite, Owner: []byte("appender")})
		w.must(err)
	}
	node.kill()
	node.start()
	w.must(f.WriteAll(w.ctx(), 0, []byte("later")))
	w.must(f.Close(w.ctx()))
	w.run(time.Second)
	if w.hasStates() {
		w.fail("the closed file still counts as open")
	}
}

// rulesAfterLostClose lets a rule that deletes entries, and then a purge rule, meet a lost close.
func rulesAfterLostClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	for i, rule := range []lifecycle.Rule{
		{Match: "*", Settle: time.Second, DeleteAfter: time.Second},
		{Match: "*", PurgeAfter: 10 * time.Second, Brake: safety.BrakeOff},
	} {
		dir, node := fmt.Sprint("three/ruled", i), w.machines[i]
		w.mkdir(dir)
		nfs := w.clientOf(node)
		w.loseClose(node, w.openNew(nfs, dir+"/f"))
		administer(w, w.admin().SetLifecycleRule, api.LifecycleRule{Path: inMain(dir), Rule: rule, Confirmed: true})
		w.awaitRollCall(nfs)
		w.await(func() string {
			if w.remains(dir + "/f") {
				return fmt.Sprintf("the rule %+v has not deleted the file", rule)
			}
			return ""
		})
	}
}

// moveAfterLostClose checks that a move names the client that it waits for, and takes no closed open along.
func moveAfterLostClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	node := w.pick(w.machines)
	addAwayPool(w)
	nfs := w.clientOf(node)
	w.loseClose(node, w.openNew(nfs, "three/lost"))
	delete(w.sessions, node) // the client stays silent until the move has named it
	for _, pool := range []string{awayPool, registry.DefaultPool} {
		administer(w, w.admin().MoveVolume, api.MoveRequest{Volume: "main", Pool: pool})
		if pool == awayPool {
			w.awaitObstacle("a lost close", fmt.Sprintf("client %016x has yet to say", nfs.ID()))
			w.awaitRollCall(nfs)
		}
		w.awaitMove(pool)
		if w.hasStates() {
			w.fail("the closed file still counts as open in pool %s", pool)
		}
	}
	_ = nfs.Abort() // never fails
}

// shareAfterLostClose takes an NLM share that denies writes. It may be delayed, but not refused.
func shareAfterLostClose(c *testCluster) {
	const nlmShare, nlmRetryLater = 20, 4
	w := newWorld(c, 3)
	defer w.unmount()
	node := w.pick(w.machines)
	nfs, other := w.clientOf(node), w.clientOf(w.except(node)[0])
	f := w.openNew(nfs, "three/lost")
	w.loseClose(node, f)
	w.await(func() string { return describe(calls4{nfs}.renew(w.ctx())) })
	share := oncrpc.Request{Program: nlmProgram, Version: nlmVersion, Procedure: nlmShare, Encode: func(e *xdr.Encoder) {
		e.Opaque(nil) // the cookie
		e.String("client")
		e.Opaque(f.FH())
		e.String("owner")
		e.Uint32(proto.ShareDenyWrite)
		e.Uint32(proto.ShareAccessRead)
		e.Bool(false) // it is no reclaim
	}}
	var xid, status uint32
	w.await(func() string {
		w.must(calls3{other, &xid}.call(w.ctx(), share, func(d *xdr.Decoder) error {
			d.Opaque(0) // the cookie
			status = d.Uint32()
			return nil
		}))
		if status == nlmRetryLater {
			return "the share is still delayed"
		}
		return ""
	})
	if _, _, restarts := nfs.Stats(); status != nlmGranted || restarts != 1 {
		w.fail("the share has the status %d after %d roll calls", status, restarts)
	}
}

// A pausingConn calls pause before each write.
type pausingConn struct {
	net.Conn
	pause func()
}

func (c pausingConn) Write(p []byte) (int, error) {
	c.pause()
	return c.Conn.Write(p)
}

// crashInRollCall holds one roll call after another, and crashes the node before the client's first request, then
// before its second, and so on. The client must keep its lock, a file without a name, and an open for which
// it has lost the permission.
func crashInRollCall(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	node := w.pick(w.machines)
	var countdown atomic.Int32
	paused, resume := make(chan struct{}), make(chan struct{})
	pause := func() {
		if countdown.Add(-1) == 0 {
			paused <- struct{}{}
			<-resume
		}
	}
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := w.clients.Dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return pausingConn{conn, pause}, nil
	}
	nfs, err := client.Dial(w.ctx(), netip.AddrPortFrom(node.addr, nfsPort).String(), client.Options{Slots: 1, UID: 1000, Dial: dial})
	w.must(err)
	defer nfs.Abort()
	root := w.clientOf(w.except(node)[0])
	mkdir := func(name string) {
		w.must(errOf(root.Mkdir(w.ctx(), w.parent(root, name), path.Base(name), 0o777)))
	}
	mkdir("three/own")
	rival := w.openNew(root, "three/own/locked")
	locked, unlinked := w.openNew(nfs, "three/own/locked"), w.openNew(nfs, "three/own/unlinked")
	whole := client.Range{Type: proto.WriteLt, Length: ^uint64(0)}
	w.must(locked.Lock(w.ctx(), "holder", whole))
	w.must(w.remove("three/own/unlinked"))
	w.must(root.Setattr(w.ctx(), locked.FH(), client.Stateid{}, &client.SetAttr{Mode: new(uint32(0o600))}))
	checkLock := func() {
		if err := rival.Lock(w.ctx(), "rival", whole); !errors.Is(err, proto.ErrDenied) {
			w.fail("mutual exclusion is broken: the rival of a client in a roll call has got %v", err)
		}
	}

	for step, crashed := int32(1), true; crashed; step++ {
		dir := fmt.Sprint("three/set", step)
		mkdir(dir)
		w.loseClose(node, w.openNew(nfs, dir+"/f"))
		w.await(func() string { return describe(calls4{nfs}.renew(w.ctx())) })
		administer(w, w.admin().Seal, inMain(dir))
		w.run(4 * time.Second) // the node summons the client
		w.note("crash before request %d of the roll call", step)
		countdown.Store(step)
		done, ctx := make(chan error, 1), w.ctx()
		go func() { done <- calls4{nfs}.renew(ctx) }()
		select {
		case <-paused:
			node.kill()
			node.start()
			checkLock()
			resume <- struct{}{}
			<-done // the client gives up if a crash has lost its unconfirmed id, and the next request tries again
		case err := <-done:
			w.must(err)
			countdown.Store(0)
			crashed = false
		}
		w.await(func() string {
			return cmp.Or(describe(calls4{nfs}.renew(w.ctx())), w.unlessInState(dir, api.DatasetSealed))
		})
		checkLock()
		w.must(unlinked.WriteAll(w.ctx(), 0, []byte("later")))
		if !crashed && step < 8 {
			w.fail("a roll call has taken only %d requests", step-1)
		}
	}
	w.must(locked.Unlock(w.ctx(), "holder", whole))
	w.must(rival.Lock(w.ctx(), "rival", whole))
}
