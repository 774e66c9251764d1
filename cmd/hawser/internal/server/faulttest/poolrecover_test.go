package faulttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs/tier"
)

// recoveredPools leaves group 0 a quorum without pool a.
const recoveredPools = "aaabbcc"

// TestPoolRecover loses two of the three nodes of the clients' pool, and recovers it while the others run.
func TestPoolRecover(t *testing.T) {
	plays := map[string]func(*testCluster){
		"lost": (*testCluster).recoverLostPool, "interrupted": (*testCluster).interruptPoolRecovery, "stale": (*testCluster).recoverStalePool,
		"blocked": (*testCluster).blockPoolRecovery, "locks": (*testCluster).recoverStaleLocks, "grace": (*testCluster).moveDuringGrace,
		"vanished": (*testCluster).recoverWithVanishedHosts,
	}
	for _, name := range testtier.Slice(t, 1, sortedKeys(plays)) {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			c.hurryJobs()
			c.shortenGrace()
			plays[name](c)
		})
	}
}

// recoverLostPool continues from the volume's leader, which has every acknowledged change, so the
// clients' history stays linearizable. The other nodes never return.
func (c *testCluster) recoverLostPool() {
	c.formPools(recoveredPools)
	if v := c.recoverPool(api.PoolRecoveryRequest{}); v.Action != "" {
		c.fail("a volume with a quorum was recovered: %+v", v)
	}
	other, err := c.inPool("b")[0].node.Member().Volume(mainVolume + 1)
	c.must(err)
	lost := c.loseQuorum((*machine).powerOff)
	if v := c.recoverPool(api.PoolRecoveryRequest{}); v.Action != api.RecoverVolume || v.Blocked || !v.Held {
		c.fail("after the recovery: %+v", v)
	}
	c.awaitProblemOnRunning(problem.RecoveryUnconfirmed)
	for _, m := range lost {
		c.forget(m)
	}
	c.load.awaitProgress()
	c.must(other.Sync(c.ctx())) // its group was never closed
	c.recoverPool(api.PoolRecoveryRequest{Accept: true})
	for _, m := range lost {
		m.wipeData()
		c.retry("node remove", func() error {
			_, err := c.pick(c.running()).node.Backend().RemoveNode(c.ctx(), api.NodeRequest{Node: string(m.name), Force: true})
			return err
		})
	}
	for _, m := range lost {
		c.join(m)
	}
	c.heal()
	c.awaitCollected()
}

// interruptPoolRecovery crashes the survivor during its part of the recovery. The lost nodes return
// later, with a quorum of the old group.
func (c *testCluster) interruptPoolRecovery() {
	c.formPools(recoveredPools)
	lost := c.loseQuorum((*machine).kill)
	survivor, admin := slices.DeleteFunc(c.inPool("a"), func(m *machine) bool { return m.node == nil })[0], c.inPool("b")[0].node.Member()
	r, err := admin.RegistryAt(c.ctx())
	c.must(err)
	info, _ := r.Volume(mainVolume)
	c.note("pool recover, without waiting")
	c.expectNewClientIDs()
	c.must(admin.StopVolume(c.ctx(), info, admin.Survey(c.ctx(), r, info)))
	for range 3 {
		c.runUpTo(100 * time.Millisecond)
		survivor.kill()
		survivor.start()
		c.runUpTo(time.Second)
	}
	c.leader(mainVolume)
	c.awaitProblemOnRunning(problem.RecoveryUnconfirmed)
	for _, m := range lost {
		m.start()
	}
	// The old group may elect a leader before it learns of the recovery, which makes its replicas newer.
	c.await(func() string {
		if rec := r.Recovery(mainVolume); rec.Held && len(rec.Kept) < len(lost) {
			return fmt.Sprintf("the replicas on offer are %+v", rec.Kept)
		}
		return ""
	})
	c.recoverPool(api.PoolRecoveryRequest{Accept: true, Volume: "main"})
}

// blockPoolRecovery keeps the survivor from shelving its replica for a while. A client that looks up
// the volume meanwhile must wait.
func (c *testCluster) blockPoolRecovery() {
	c.formPools(recoveredPools)
	c.load.stop()
	c.must(c.load.history.check())
	lost := c.loseQuorum((*machine).kill)
	survivor, admin := slices.DeleteFunc(c.inPool("a"), func(m *machine) bool { return m.node == nil })[0], c.inPool("b")[0].node.Member()
	obstacle := filepath.Join(survivor.conf.Node.Data, "kept")
	c.must(os.WriteFile(obstacle, nil, 0o600))
	r, err := admin.RegistryAt(c.ctx())
	c.must(err)
	info, _ := r.Volume(mainVolume)
	c.must(admin.StopVolume(c.ctx(), info, admin.Survey(c.ctx(), r, info)))
	c.run(serveWithin)
	nfs := c.load.connect()
	c.must(errOf(nfs.Root(c.ctx())))
	ctx, cancel := context.WithTimeout(c.ctx(), 2*time.Second)
	defer cancel()
	if _, err := nfs.Walk(ctx, "main"); ctx.Err() == nil {
		c.fail("the lookup of the volume did not wait: %v", err)
	}
	nfs.Abort()
	c.must(os.Remove(obstacle))
	c.leader(mainVolume)
	c.recoverPool(api.PoolRecoveryRequest{Accept: true})
	for _, m := range lost {
		m.start()
	}
	c.await(func() string {
		c.recoverPool(api.PoolRecoveryRequest{Accept: true, Volume: "main"})
		for _, m := range lost {
			if _, err := os.Stat(filepath.Join(m.conf.Node.Data, "unused")); err != nil {
				return fmt.Sprintf("%s has not given up its old replica", m)
			}
		}
		return ""
	})
	c.awaitWell()
	c.load = startWorkload(c)
}

// recoverStalePool continues from a node that lacks a file, while the two others keep the old group
// running behind a partition. The file's data must survive until the volume is switched to them, and so
// must the cold objects of files that only the old group has.
func (c *testCluster) recoverStalePool() {
	// The blobs that the survivor still needs become due in the old group only after the partition.
	hurry := c.tune
	c.tune = func(cfg *conf.Config) {
		hurry(cfg)
		cfg.Store.FreeDelay = serveWithin + 12*time.Second
		cfg.EC.Every = time.Second
	}
	c.bucket = newBucket(c.rng.Uint64())
	c.formPools(recoveredPools)
	survivor := c.pick(c.inPool("a"))
	lost := slices.DeleteFunc(c.inPool("a"), func(m *machine) bool { return m == survivor })
	c.load.stop()
	c.must(c.load.history.check())
	c.addColdDirectory(survivor)
	c.writeColdFile("removed")
	c.isolate(survivor, memnet.Lose)
	c.run(serveWithin)
	data, nfs := bytes.Repeat([]byte("newer"), 50_000), c.load.connect()
	file := target{fh: c.load.create(nfs, c.load.dir, "newer", 0)}
	c.must(errOf(calls4{nfs}.write(c.ctx(), file, 0, data, proto.FileSync)))
	nfs.Abort()
	c.writeColdFile("unseen")
	objects := c.bucket.keysBelow(tier.Root)

	// The survivor has no link to the old group at any time, so it does not catch up.
	for _, m := range c.except(c.inPool("a")...) {
		c.setLinks(m, lost, memnet.Drop)
		c.setLinks(m, []*machine{survivor}, memnet.Working)
	}
	c.retry("pool recover", func() error {
		if v := c.recoverPool(api.PoolRecoveryRequest{}); v.Action == "" || v.Blocked {
			return fmt.Errorf("%+v", v)
		}
		return nil
	})
	c.retry("rm", func() error {
		return errOf(survivor.node.Backend().RemoveTree(c.ctx(), api.RemoveTreeRequest{FilePath: api.NewFilePath("/main/cold/removed"), Now: true}))
	})
	c.run(10 * time.Second) // both groups would have collected their garbage by now
	for _, m := range lost {
		if v, err := m.node.Member().Volume(mainVolume); err != nil || v.MayCollect() {
			c.fail("the old group has ended on %s, or may delete the blobs of the new one: %v", m, err)
		}
	}
	c.repairLinks()
	c.awaitProblemOnRunning(problem.ReplicaNewer)
	c.run(15 * time.Second)
	if left := c.bucket.keysBelow(tier.Root); len(left) < len(objects) {
		c.fail("of the cold objects %q, only %q are left", objects, left)
	}
	if v := c.recoverPool(api.PoolRecoveryRequest{Accept: true}); v.Action != "" || !v.Blocked {
		c.fail("a newer replica was given up although its volume was not named: %+v", v)
	}
	for i, want := range []api.RecoveryAction{api.SwitchReplica, ""} {
		if v := c.recoverPool(api.PoolRecoveryRequest{From: lost[0].name}); v.Action != want || v.Blocked || !v.Held {
			c.fail("after switch %d: %+v", i+1, v)
		}
	}
	c.recoverPool(api.PoolRecoveryRequest{Accept: true, Volume: "main"})
	c.awaitWell()
	c.checkStored()
	c.load = startWorkload(c)
	c.awaitCollected()
	nfs = c.load.connect()
	defer nfs.Abort()
	if got, err := (calls4{nfs}).read(c.ctx(), file, 0, len(data)); !bytes.Equal(got, data) {
		c.fail("the file of the newer replica has %d bytes of other content: %v", len(got), err)
	}
}

// recoverStaleLocks continues from a node that has missed the release of a lock and of a share reservation,
// and the grant of another lock. Afterwards exactly those must be in force that the client still holds.
// Its files without a name must survive too.
func (c *testCluster) recoverStaleLocks() {
	c.formPools(recoveredPools)
	c.load.stop()
	c.must(c.load.history.check())
	survivor, ctx := c.pick(c.inPool("a")), c.ctx()
	holder, all := c.load.connect(), client.Range{Type: proto.WriteLt, Length: math.MaxUint64}
	defer holder.Abort()
	files := map[string]*client.File{}
	for _, name := range []string{"kept", "released", "granted", "shared", "removed", "removed-shared"} {
		c.load.create(holder, c.load.dir, name, 1)
		how := client.OpenHow{Access: proto.ShareAccessRead}
		if strings.HasSuffix(name, "shared") {
			how.Deny = proto.ShareDenyWrite
		} else if name != "removed" {
			how.Access = proto.ShareAccessBoth
		}
		f, _, err := holder.Open(ctx, c.load.dir, name, &how)
		c.must(err)
		files[name] = f
	}
	c.must(files["kept"].Lock(ctx, "p", all))
	c.must(files["released"].Lock(ctx, "p", all))
	nameless := []string{"removed", "removed-shared"}
	for _, name := range nameless {
		c.must(errOf(holder.Remove(ctx, c.load.dir, name)))
	}
	c.run(2 * time.Second)
	survivor.kill()
	c.must(files["released"].Unlock(ctx, "p", all))
	c.must(files["shared"].Close(ctx))
	c.must(files["granted"].Lock(ctx, "p", all))
	lost := slices.DeleteFunc(c.inPool("a"), func(m *machine) bool { return m == survivor })
	c.run(time.Second)
	for _, m := range lost {
		m.kill()
	}
	survivor.start()
	c.run(serveWithin)
	c.recoverPool(api.PoolRecoveryRequest{})

	ctx = c.ctx()
	rival := c.load.connect()
	defer rival.Abort()
	tested := make(chan *client.Denied, 1)
	go func() {
		conflict, _ := rival.TestLock(ctx, files["granted"].FH(), "p", all) // an error yields nil
		tested <- conflict
	}()
	for range 21 { // until the grace period has ended without the stopped clients, and what no client has reclaimed is released
		c.run(5 * time.Second)
		c.must(errOf(holder.Root(ctx))) // like a renewal of its lease
	}
	if <-tested == nil {
		c.fail("a lock that its client holds was free")
	}
	for name, want := range map[string]bool{"kept": true, "granted": true, "released": false} {
		conflict, err := rival.TestLock(ctx, files[name].FH(), "p", all)
		if err != nil || (conflict != nil) != want {
			c.fail("the lock of the file %q is %v (%v)", name, conflict, err)
		}
	}
	_, _, err := rival.Open(ctx, c.load.dir, "shared", &client.OpenHow{Access: proto.ShareAccessWrite})
	c.must(err)
	for _, name := range nameless {
		c.must(errOf(calls4{holder}.read(ctx, target{fh: files[name].FH(), state: files[name].Stateid()}, 0, 1)))
	}
	r, err := survivor.node.Member().RegistryAt(ctx)
	c.must(err)
	v, err := survivor.node.Member().Volume(mainVolume)
	c.must(err)
	view := v.View()
	for id, ok := view.NextClient(0); ok; id, ok = view.NextClient(id + 1) {
		if _, recorded := r.Client(id); !recorded {
			c.fail("client %x has state, but no record", id)
		}
	}

	for _, m := range lost {
		m.start()
	}
	c.awaitProblemOnRunning(problem.ReplicaNewer)
	c.await(func() string {
		if rec := r.Recovery(mainVolume); len(rec.Kept) < len(lost) {
			return fmt.Sprintf("the replicas on offer are %+v", rec.Kept)
		}
		return ""
	})
	c.recoverPool(api.PoolRecoveryRequest{Accept: true, Volume: "main"})
	c.awaitWell()
	c.load = startWorkload(c)
}

// moveDuringGrace recovers a pool whose only client uses sessions and is idle. A move out of the pool must wait
// until that client has called, and the grace period must then end without waiting for the lease.
func (c *testCluster) moveDuringGrace() {
	c.formPools("abc")
	ctx, admin := c.ctx(), c.inPool("b")[0].node
	idle, err := client.Dial(ctx, netip.AddrPortFrom(c.addresses["b"][0], nfsPort).String(), client.Options{Slots: 2, Dial: c.clients.Dial})
	c.must(err)
	defer idle.Abort()
	r, err := admin.Member().RegistryAt(ctx)
	c.must(err)
	info, _ := r.Volume(mainVolume + 1)
	began := time.Now()
	c.must(admin.Member().StopVolume(ctx, info, admin.Member().Survey(ctx, r, info)))
	c.retry("volume move", func() error {
		return errOf(admin.Backend().MoveVolume(c.ctx(), api.MoveRequest{Volume: info.Name, Pool: "a"}))
	})
	c.await(func() string {
		if move, err := admin.Backend().MoveStatus(c.ctx(), info.Name); !strings.Contains(move.Waiting, "grace period") {
			return fmt.Sprintf("the move does not wait for the grace period: %+v (error: %v)", move, err)
		}
		return ""
	})
	c.awaitProblemOnRunning(problem.GracePeriod)
	c.must(errOf(idle.Root(c.ctx())))
	c.run(2 * time.Second)
	if took := time.Since(began); r.Grace("b").Open() || took >= shortLease {
		c.fail("after %v, the grace period is %+v", took, r.Grace("b"))
	}
	c.await(func() string {
		if now, _ := r.Volume(info.ID); now.Pool != "a" || now.Move.To != "" {
			return fmt.Sprintf("the move is %+v", now.Move)
		}
		return ""
	})
}

// vanishedHosts are the NFSv3 clients that never answer a notice.
var vanishedHosts = netip.MustParsePrefix("198.18.0.0/16")

// recoverWithVanishedHosts lists more vanished NFSv3 clients than a front-end can call within a lease. A live
// one, whose turn comes last, must still get a lease to reclaim. The next recovery must not wait for them again.
func (c *testCluster) recoverWithVanishedHosts() {
	const vanished = 3000
	c.formPools("abc")
	admin, server := c.inPool("b")[0].node.Member(), c.addresses["b"][0]
	r, err := admin.RegistryAt(c.ctx())
	c.must(err)
	pool, _ := r.Pool("b")
	i := slices.IndexFunc(pool.Addresses, func(i registry.Identity) bool { return i.Addr.Addr() == server })
	failures := make([]error, vanished+1)
	var wg sync.WaitGroup
	for n, addr := 0, vanishedHosts.Addr(); n <= vanished; n, addr = n+1, addr.Next() {
		host := registry.LockHost{Identity: pool.Addresses[i].ID, Server: server, Client: addr}
		if n == vanished {
			host.Client = netip.MustParseAddr("203.0.113.1")
		}
		wg.Go(func() { failures[n] = admin.PutLockHost(c.ctx(), host, 0) })
	}
	wg.Wait()
	c.must(errors.Join(failures...))

	for round := range 2 {
		info, _ := r.Volume(mainVolume + 1)
		began := time.Now()
		c.must(admin.StopVolume(c.ctx(), info, admin.Survey(c.ctx(), r, info)))
		c.awaitProblemOnRunning(problem.GracePeriod)
		c.await(func() string {
			if notice, _ := c.notices.Load(server); notice != r.Grace("b").Index {
				return "the live client has not been told"
			}
			return ""
		})
		c.run(shortLease - 3*time.Second)
		if !r.Grace("b").Open() {
			c.fail("the live client had less than a lease to reclaim")
		}
		c.await(func() string {
			if r.Grace("b").Open() {
				return "the grace period has not ended"
			}
			return ""
		})
		if took := time.Since(began); round == 1 && took > shortLease+serveWithin {
			c.fail("the second grace period took %v", took)
		}
	}
}

// addColdDirectory creates /main/cold, whose files move to the bucket at once.
func (c *testCluster) addColdDirectory(m *machine) {
	admin := m.node.Backend()
	c.must(errOf(admin.AddRemote(c.ctx(), bucketRequest(remoteName))))
	c.must(admin.CreateDirectory(c.ctx(), api.DirectoryRequest{FilePath: api.NewFilePath("/main/cold"), Mode: 0o777}))
	c.must(errOf(admin.SetClass(c.ctx(), api.Class{Path: "/main/cold", Remote: remoteName, RemoteAfter: "1s"})))
}

// writeColdFile creates a file in /main/cold, and waits for its object.
func (c *testCluster) writeColdFile(name string) {
	before, nfs := len(c.bucket.keysBelow(tier.Root)), c.load.connect()
	defer nfs.Abort()
	dir, err := nfs.Walk(c.ctx(), "main/cold")
	c.must(err)
	file := target{fh: c.load.create(nfs, dir, name, 0)}
	c.must(errOf(calls4{nfs}.write(c.ctx(), file, 0, bytes.Repeat([]byte(name), 40_000), proto.FileSync)))
	c.await(func() string {
		if len(c.bucket.keysBelow(tier.Root)) == before {
			return name + " has no cold object"
		}
		return ""
	})
	c.run(time.Second) // for the commit
}

// loseQuorum ends the nodes of the clients' pool but the volume's leader, and waits until health advises a recovery.
func (c *testCluster) loseQuorum(end func(*machine)) []*machine {
	survivor := c.leader(mainVolume)
	lost := slices.DeleteFunc(c.inPool(c.pool), func(m *machine) bool { return m == survivor })
	for _, m := range lost {
		end(m)
	}
	c.run(serveWithin)
	for _, m := range c.running() {
		if !slices.ContainsFunc(m.health().Remedies(), func(r health.Remedy) bool { return strings.Contains(r.Action, "`hawser pool recover a`") }) {
			c.fail("%s advises only %q", m, m.health().Remedies())
		}
	}
	return lost
}

// recoverPool runs `hawser pool recover` for the clients' pool on a node of another one, and returns the state of their volume.
func (c *testCluster) recoverPool(req api.PoolRecoveryRequest) api.VolumeRecovery {
	c.t.Helper()
	req.Pool = c.pool
	c.note("pool recover %+v", req)
	if !req.Accept {
		c.expectNewClientIDs()
	}
	volumes, err := c.pick(c.except(c.inPool(c.pool)...)).node.Backend().RecoverPool(c.ctx(), req)
	c.must(err)
	return volumes[0]
}

func (c *testCluster) awaitProblemOnRunning(kind problem.Kind) {
	c.t.Helper()
	c.await(func() string {
		for _, m := range c.running() {
			if r := m.health(); !r.Details.Has(kind) {
				return fmt.Sprintf("%s does not report %s, but %q", m, kind, r.Problems)
			}
		}
		return ""
	})
}
