package faulttest

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// TestCrashAfterClose checks that a seal names the client that it waits for, and that the CLOSE of a large file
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
		w.awaitSealAt(dir, "f")
		w.must(f.WriteAll(w.ctx(), 0, make([]byte, 2<<20)))
		w.must(f.Close(w.ctx()))
		for _, m := range w.machines {
			m.powerOff()
		}
		for _, m := range w.machines {
			m.start()
		}
		w.await(func() string { return w.unlessInState(dir, api.DatasetSealed) })
	})
	scenario(t, "lost", testtier.Seed(t), sealAfterLostClose)
	scenario(t, "handoff", testtier.Seed(t), sealAfterHandoff)
	scenario(t, "again", testtier.Seed(t), reopenAfterLostClose)
	scenario(t, "all", testtier.Seed(t), func(c *testCluster) { killAllAfterClose(c, 3) })
	scenario(t, "alone", testtier.Seed(t), func(c *testCluster) { killAllAfterClose(c, 1) })
	scenario(t, "unwitnessed", testtier.Seed(t), sealAfterUnwitnessedClose)
	scenario(t, "share", testtier.Seed(t), denyAfterLostClose)
	scenario(t, "reopen", testtier.Seed(t), crashAfterReopen)
	scenario(t, "rules", testtier.Seed(t), rulesAfterLostClose)
	scenario(t, "move", testtier.Seed(t), moveAfterLostClose)
	scenario(t, "nlm-share", testtier.Seed(t), shareAfterClose)
	scenario(t, "stop", testtier.Seed(t), stopAfterClose)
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
	w.run(time.Second) // so that the close does not complete a batch, and no other close is lost
	w.must(f.Close(w.ctx()))
	m.kill()
	m.start()
}

// loseCloseAndWitness is like loseClose, but ends all nodes, and loses their witnessed closes as a power failure can.
func (w *world) loseCloseAndWitness(f *client.File) {
	w.run(time.Second)
	w.must(f.Close(w.ctx()))
	for _, m := range w.machines {
		m.kill()
	}
	for _, m := range w.machines {
		for _, name := range []string{"closes", "closes.old"} {
			w.must(os.RemoveAll(filepath.Join(m.conf.Node.Data, name)))
		}
		m.start()
	}
	w.awaitWell()
}

// closedWithin is how soon after a failover a witness has repeated a close.
const closedWithin = 15 * time.Second

// keepLease lets time pass, while a client renews its lease.
func (w *world) keepLease(nfs *client.Client, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); w.run(time.Second) {
		w.await(func() string { return describe(calls4{nfs}.renew(w.ctx())) })
	}
}

// wantSealed checks the state of a dataset whose only file has been closed, or is open for writing.
func (w *world) wantSealed(dir string, closed bool) {
	w.t.Helper()
	sealed := w.unlessInState(dir, api.DatasetSealed) == ""
	if sealed && !closed {
		w.fail("the open file in %s counts as closed", dir)
	}
	if closed && !sealed {
		w.fail("the closed file in %s still counts as open", dir)
	}
}

// closeFiles runs `hawser locks close`, and compares the files that it reports.
func (w *world) closeFiles(name string, want ...string) {
	w.t.Helper()
	var got []string
	for _, l := range administer(w, w.admin().CloseFiles, inMain(name)).Locks {
		got = append(got, strings.TrimPrefix(l.Path, "/main/"))
	}
	if !slices.Equal(got, want) {
		w.fail("in %s, the files %q were closed, want %q", name, got, want)
	}
}

// awaitSealAt waits until a seal names the client and a file, and advises `hawser locks close`.
func (w *world) awaitSealAt(dir, name string) {
	w.t.Helper()
	w.await(func() string {
		reason := administer(w, w.admin().Dataset, inMain(dir)).Reason
		for _, text := range []string{"at 10.0.0.200", path.Join(dir, name), "hawser locks close"} {
			if !strings.Contains(reason, text) {
				return fmt.Sprintf("the seal's reason lacks %q: %s", text, reason)
			}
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

// sealAfterLostClose lets seals meet a lost close, a small file that has been open and idle since before the crash, and
// one that the client has used since. Only the first may finish by itself.
// The client must never be asked to reclaim, and must keep its lock and its other opens.
func sealAfterLostClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	const lostDir, idleDir, usedDir = "three/lost", "three/idle", "three/used"
	w.mkdir(lostDir)
	w.mkdir(idleDir)
	w.mkdir(usedDir)
	node := w.pick(w.machines)
	nfs := w.clientOf(node)
	idle, locked, unlinked := w.openNew(nfs, idleDir+"/f"), w.openNew(nfs, "three/locked"), w.openNew(nfs, "three/unlinked")
	w.must(locked.Lock(w.ctx(), "holder", wholeFile))
	w.must(errOf(nfs.Remove(w.ctx(), w.parent(nfs, "three/unlinked"), "unlinked")))
	used := w.openNew(nfs, usedDir+"/f")
	w.must(idle.WriteAll(w.ctx(), 0, []byte("early")))
	w.loseClose(node, w.openNew(nfs, lostDir+"/f"))
	w.must(used.WriteAll(w.ctx(), 0, []byte("soon")))

	for _, dir := range []string{lostDir, idleDir, usedDir} {
		administer(w, w.admin().Seal, inMain(dir))
	}
	w.keepLease(nfs, closedWithin)
	w.wantSealed(lostDir, true)
	w.keepLease(nfs, 2*max(node.conf.NFS.Lease, time.Minute))
	w.closeFiles("three/locked")
	w.wantSealed(idleDir, false)
	w.awaitSealAt(idleDir, "f")
	w.awaitSealAt(usedDir, "f")

	for _, f := range []*client.File{idle, used, locked, unlinked} {
		w.must(f.WriteAll(w.ctx(), 0, []byte("later")))
	}
	w.must(idle.Close(w.ctx()))
	w.await(func() string { return w.unlessInState(idleDir, api.DatasetSealed) })
	if _, _, restarts := nfs.Stats(); restarts != 0 {
		w.fail("the client has had to reclaim its state %d times", restarts)
	}
	rival := w.openNew(w.clientOf(w.except(node)[0]), "three/locked")
	if err := rival.Lock(w.ctx(), "rival", wholeFile); !errors.Is(err, proto.ErrDenied) {
		w.fail("mutual exclusion is broken: the rival has got %v", err)
	}
	w.must(locked.Unlock(w.ctx(), "holder", wholeFile))
	w.must(rival.Lock(w.ctx(), "rival", wholeFile))
}

// reopenAfterLostClose opens a file again before the witness repeats its lost close. The new open continues
// the stateid of the closed one, and must stay.
func reopenAfterLostClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	const dir = "three/set"
	w.mkdir(dir)
	node := w.pick(w.machines)
	nfs := w.clientOf(node)
	parent := w.parent(nfs, dir+"/log")
	open := func() *client.File {
		how := client.OpenHow{Access: proto.ShareAccessWrite, Create: true, Mode: proto.Unchecked, Owner: []byte("appender")}
		f, _, err := nfs.Open(w.ctx(), parent, "log", &how)
		w.must(err)
		return f
	}
	first := open()
	stateid := first.Stateid()
	w.loseClose(node, first)
	second := open()
	if second.Stateid().Other != stateid.Other {
		w.note("the witness has come first")
	}
	administer(w, w.admin().Seal, inMain(dir))
	w.keepLease(nfs, closedWithin)
	w.wantSealed(dir, false)
	w.must(second.WriteAll(w.ctx(), 0, []byte("later")))
	w.must(second.Close(w.ctx()))
	w.keepLease(nfs, closedWithin)
	w.wantSealed(dir, true)
}

// killAllAfterClose kills all servers of a cluster just after a close, which must not be lost.
func killAllAfterClose(c *testCluster, nodes int) {
	w := newEmptyWorld(c, nodes)
	defer w.unmount()
	w.mkdir("set")
	nfs := w.clientOf(w.pick(w.machines))
	f := w.openNew(nfs, "set/f")
	w.run(time.Second)
	w.must(f.Close(w.ctx()))
	for _, m := range w.machines {
		m.kill()
	}
	for _, m := range w.machines {
		m.start()
	}
	w.keepLease(nfs, closedWithin)
	if w.hasStates() {
		w.fail("the closed file still counts as open")
	}
}

// sealAfterUnwitnessedClose lets a seal meet a close that its witness has lost too. The seal must name the file and its
// client, and finish once the administrator has closed the file.
func sealAfterUnwitnessedClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	const dir = "three/lost"
	w.mkdir(dir)
	nfs := w.clientOf(w.pick(w.machines))
	w.loseCloseAndWitness(w.openNew(nfs, dir+"/f"))
	administer(w, w.admin().Seal, inMain(dir))
	w.keepLease(nfs, closedWithin)
	w.awaitSealAt(dir, "f")
	w.closeFiles(dir, dir+"/f")
	w.await(func() string { return w.unlessInState(dir, api.DatasetSealed) })
}

// sealAfterHandoff loses a close on a floating address, whose node loses power. The client then opens another file, and the
// address is handed off by a clean stop. Seals must pass the first file, and wait for the second.
func sealAfterHandoff(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	const lostDir, idleDir = "three/lost", "three/idle"
	w.mkdir(lostDir)
	w.mkdir(idleDir)
	addr := netip.MustParseAddr("10.0.0.111")
	w.must(w.admin().AddAddress(w.ctx(), api.AddressRequest{Address: addr.String() + "/24"}))
	moveTo := func(m *machine) {
		w.retry("address move", func() error {
			return w.admin().MoveAddress(w.ctx(), api.AddressRequest{Address: addr.String(), Node: string(m.name)})
		})
	}
	moveTo(w.machines[0])
	var nfs *client.Client
	w.retry("mount", func() (err error) {
		nfs, err = client.Dial(w.ctx(), netip.AddrPortFrom(addr, nfsPort).String(), client.Options{Slots: 2, Dial: w.clients.Dial})
		return err
	})
	defer nfs.Abort()
	lost := w.openNew(nfs, lostDir+"/f")
	w.run(time.Second)
	w.must(lost.Close(w.ctx()))
	w.machines[0].powerOff()
	w.keepLease(nfs, closedWithin)
	if w.hasStates() {
		w.fail("the closed file still counts as open")
	}
	w.machines[0].start()
	w.awaitWell()
	moveTo(w.machines[1])
	idle := w.openNew(nfs, idleDir+"/f")
	w.machines[1].stop()
	w.machines[1].start()

	for _, dir := range []string{idleDir, lostDir} {
		administer(w, w.admin().Seal, inMain(dir))
	}
	w.awaitSealAt(idleDir, "f")
	w.await(func() string {
		w.must(calls4{nfs}.renew(w.ctx()))
		return w.unlessInState(lostDir, api.DatasetSealed)
	})
	w.run(5 * time.Second)
	w.must(idle.WriteAll(w.ctx(), 0, []byte("later")))
}

// stopAfterClose stops a node cleanly just after a close, which must not be lost.
func stopAfterClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	node := w.pick(w.machines)
	w.must(w.openNew(w.clientOf(node), "three/f").Close(w.ctx()))
	node.stop()
	node.start()
	w.closeFiles("three/f")
}

func describe(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// denyAfterLostClose opens files with a deny mode through a second node: just after their close, after the loss
// of their close, and while they are open. Only the last may be refused once the administrator has closed the second.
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
	w.loseCloseAndWitness(w.openNew(nfs, "three/lost"))
	w.await(func() string { return describe(calls4{nfs}.renew(w.ctx())) })
	w.closeFiles("three/lost", "three/lost")
	w.must(deny("lost"))
	if err := deny("open"); !errors.Is(err, proto.ErrShareDenied) {
		w.fail("denying writes to a file that is open for writing: got %v", err)
	}
	w.must(open.WriteAll(w.ctx(), 0, []byte("later")))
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
// Each must delete the file without an administrator.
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
		w.run(3 * time.Second)
		w.await(func() string { return describe(calls4{nfs}.renew(w.ctx())) })
		w.await(func() string {
			if w.remains(dir + "/f") {
				return fmt.Sprintf("the rule %+v has not deleted the file", rule)
			}
			return ""
		})
	}
}

// moveAfterLostClose moves a volume with a lost close away and back, while its client is silent. Neither move may
// wait for the client, and the first must release the open.
func moveAfterLostClose(c *testCluster) {
	w := newWorld(c, 3)
	defer w.unmount()
	node := w.pick(w.machines)
	w.addPools(awayPool)
	nfs := w.clientOf(node)
	defer nfs.Abort()
	w.loseCloseAndWitness(w.openNew(nfs, "three/lost"))
	delete(w.sessions, node)
	for _, pool := range []string{awayPool, registry.DefaultPool} {
		administer(w, w.admin().MoveVolume, api.MoveRequest{Volume: "main", Pool: pool})
		w.awaitMove(pool)
	}
	v, err := w.leader(mainVolume).node.Member().Volume(mainVolume)
	w.must(err)
	if id, left := v.View().AnyClient(); left {
		w.fail("client %x has state after the moves", id)
	}
}

// shareAfterClose takes an NLM share that denies writes, just after a close through another node. It must be granted.
func shareAfterClose(c *testCluster) {
	const nlmShare = 20
	w := newWorld(c, 3)
	defer w.unmount()
	node := w.pick(w.machines)
	nfs, other := w.clientOf(node), w.clientOf(w.except(node)[0])
	f := w.openNew(nfs, "three/closed")
	w.must(f.Close(w.ctx()))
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
	w.must(calls3{other, &xid}.call(w.ctx(), share, func(d *xdr.Decoder) error {
		d.Opaque(0) // the cookie
		status = d.Uint32()
		return nil
	}))
	if status != nlmGranted {
		w.fail("the share has the status %d", status)
	}
}
