package member

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// A stoppedNode is a node of a cluster that is being recovered.
type stoppedNode struct {
	*Recoverer
	addr, pool string
}

func stopForRecovery(t *testing.T, n *testNode) stoppedNode {
	s := stoppedNode{&Recoverer{Self: n.Self(), Dir: n.dir, CacheBytes: 8 << 20, Now: time.Now}, n.addr, n.Pool()}
	n.stop(t)
	return s
}

func (s stoppedNode) start(t *testing.T) *testNode {
	return startNode(t, s.Self, s.Dir, s.addr, inPool(s.pool))
}

func (s stoppedNode) recoverCluster(t *testing.T) *testNode {
	succeed(t, s.Run())
	n := s.start(t)
	succeed(t, n.Ready(within(t, time.Minute)))
	return n
}

// rejoin returns once the node has had time to offer its replicas.
func (s stoppedNode) rejoin(t *testing.T, through *testNode) *testNode {
	succeed(t, s.Rejoin())
	return s.join(t, through)
}

func (s stoppedNode) join(t *testing.T, through *testNode) *testNode {
	n := s.start(t)
	eventually(t, "it has joined", func() bool { return n.Join(within(t, time.Minute), through.addr) == nil })
	time.Sleep(5 * time.Second)
	return n
}

// interruptEachStep repeats run, and ends it each time at the first step that no earlier run has reached.
func interruptEachStep(t *testing.T, r *Recoverer, run func() error) {
	stop, seen := errors.New("interrupted"), map[string]bool{}
	r.Step = func(what string) error {
		if seen[what] {
			return nil
		}
		seen[what] = true
		return stop
	}
	err := stop
	for errors.Is(err, stop) {
		err = run()
	}
	succeed(t, err)
}

func (n *testNode) create(t *testing.T, id cluster.VolumeID, name string) cluster.Ino {
	t.Helper()
	return lockFor(t, within(t, time.Minute), n.open(t, id), n.Self(), name, cluster.FirstNLMClient)
}

func (n *testNode) awaitInode(t *testing.T, id cluster.VolumeID, ino cluster.Ino) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s has inode %d", n.Self(), ino), func() bool {
		v, err := n.Volume(id)
		if err != nil || v.Sync(within(t, time.Second)) != nil {
			return false
		}
		_, ok := v.View().Inode(ino)
		return ok
	})
}

func (n *testNode) recoveryOf(t *testing.T, id cluster.VolumeID) (registry.Volume, registry.Recovery) {
	t.Helper()
	r, err := n.RegistryAt(within(t, time.Minute))
	succeed(t, err)
	info, _ := r.Volume(id)
	return info, r.Recovery(id)
}

// wantProblem checks that a volume has a problem, and that this node would not collect its garbage.
func (n *testNode) wantProblem(t *testing.T, info registry.Volume, kind problem.Kind) {
	t.Helper()
	time.Sleep(2 * time.Second) // for the serving lease
	s := n.Status()
	if !slices.ContainsFunc(s.Details, func(p problem.Problem) bool { return p.Kind == kind && p.Subject == info.Name }) {
		t.Fatalf("%s does not report %s for volume %s: %q", n.Self(), kind, info.Name, s.Problems)
	}
	if v, err := n.Volume(info.ID); err == nil && v.MayCollect() {
		t.Fatalf("%s may collect the garbage of volume %s", n.Self(), info.Name)
	}
}

// accept ends the hold on a volume that has no rival.
func (n *testNode) accept(t *testing.T, id cluster.VolumeID) {
	t.Helper()
	info, _ := n.recoveryOf(t, id)
	n.wantProblem(t, info, problem.RecoveryUnconfirmed)
	succeed(t, n.AcceptRecovery(within(t, time.Minute), info, nil))
}

func TestRecoveryWithPools(t *testing.T) {
	testtier.Slow(t)
	for _, level := range []cluster.Level{cluster.Level6, cluster.NewestLevel} {
		t.Run(fmt.Sprint("level", level), simulated(func(t *testing.T) { testRecoveryWithPools(t, level) }))
	}
}

func testRecoveryWithPools(t *testing.T, level cluster.Level) {
	var nodes []*testNode
	for i, pool := range []string{"a", "b", "b"} {
		nodes = append(nodes, startNode(t, cluster.NodeID(fmt.Sprint("n", i+1)), t.TempDir(), loopback.Any(), inPool(pool), atLevel(level)))
	}
	form(t, oneCopy, nodes...)
	info, err := nodes[0].CreateVolumeIn(within(t, time.Minute), "far", oneCopy, "b")
	succeed(t, err)
	awaitReplicas(t, nodes, info.ID, nodes[1:]...)
	ino := nodes[1].create(t, info.ID, "f")
	nodes[2].awaitInode(t, info.ID, ino)
	var stopped []stoppedNode
	for _, n := range nodes {
		stopped = append(stopped, stopForRecovery(t, n))
	}
	// The survivor has a replica of the other pool's volume, as if that had been moving.
	succeed(t, os.CopyFS(stopped[0].groupDir(info.ID), os.DirFS(stopped[2].groupDir(info.ID))))
	interruptEachStep(t, stopped[0].Recoverer, stopped[0].Run)
	if level < cluster.OldestLevel {
		raise := startRaising(t, nodes, 0)
		<-raise.done
		succeed(t, raise.err)
	}
	nodes[0] = stopped[0].start(t)
	succeed(t, nodes[0].Ready(within(t, time.Minute)))
	nodes[0].wantProblem(t, info, problem.VolumeOrphaned)
	if nodes[0].hasGroup(info.ID) {
		t.Fatal("the other pool's volume has a replica")
	}

	// Both nodes offer their replicas. Only one may continue.
	interruptEachStep(t, stopped[1].Recoverer, stopped[1].Rejoin)
	nodes[1] = stopped[1].join(t, nodes[0])
	later := nodes[1].create(t, info.ID, "g")
	nodes[2] = stopped[2].rejoin(t, nodes[0])
	awaitReplicas(t, nodes, info.ID, nodes[1:]...)
	nodes[2].awaitInode(t, info.ID, ino)
	nodes[2].awaitInode(t, info.ID, later)
	if level >= cluster.Level7 { // a recovery at an earlier level records no hold
		nodes[0].accept(t, 1)
		nodes[1].accept(t, info.ID)
	}
	eventually(t, "all is well", func() bool { return len(nodes[0].Status().Problems) == 0 })
}

// A movedVolume has moved from pool a to pool b without one node of pool a, and then got a file.
// The other nodes of pool a are lost, and all are stopped.
type movedVolume struct {
	info  registry.Volume
	newer cluster.Ino
	// stale has missed the move, target is in pool b, and other is in pool c.
	stale, target, other stoppedNode
}

func moveAndLose(t *testing.T) (m movedVolume) {
	nodes, ctx := pooledCluster(t, "aaabc"), within(t, 10*time.Minute)
	attach(t, nodes[3])
	info, err := nodes[0].CreateVolumeIn(ctx, "v", oneCopy, "a")
	succeed(t, err)
	awaitReplicas(t, nodes, info.ID, nodes[:3]...)
	time.Sleep(10 * time.Second) // group 0 gets its voters
	m.info, m.stale = info, stopForRecovery(t, nodes[2])
	time.Sleep(10 * time.Second)
	succeed(t, nodes[0].MoveVolume(ctx, info.ID, "b", true))
	awaitReplicas(t, nodes, info.ID, nodes[3])
	m.newer = nodes[3].create(t, info.ID, "new")
	m.target, m.other = stopForRecovery(t, nodes[3]), stopForRecovery(t, nodes[4])
	nodes[0].stop(t)
	nodes[1].stop(t)
	return m
}

// TestRecoveryOfAMovedVolume checks that the replica in a volume's old pool does not win by joining first.
func TestRecoveryOfAMovedVolume(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		m := moveAndLose(t)
		other := m.other.recoverCluster(t)
		m.stale.rejoin(t, other)
		other.wantProblem(t, m.info, problem.VolumeOrphaned)
		target := m.target.rejoin(t, other)
		target.awaitInode(t, m.info.ID, m.newer)
		target.accept(t, m.info.ID)
		eventually(t, "the hold ends", target.open(t, m.info.ID).MayCollect)
		eventually(t, "the stale replica is left for an export", func() bool {
			_, err := os.Stat(unusedDir(m.stale.Dir, m.info.ID))
			return err == nil
		})
	})
}

// TestRecoveryFromANodeThatMissedAMove recovers from a node whose replicas of the volume and of group 0 are both stale.
func TestRecoveryFromANodeThatMissedAMove(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T) {
		m := moveAndLose(t)
		stale := m.stale.recoverCluster(t)
		stale.wantProblem(t, m.info, problem.RecoveryUnconfirmed)
		abandoned := stale.create(t, m.info.ID, "meanwhile")
		target := m.target.rejoin(t, stale)
		stale.wantProblem(t, m.info, problem.ReplicaNewer)

		info, rec := stale.recoveryOf(t, m.info.ID)
		succeed(t, stale.ContinueVolume(within(t, time.Minute), info, rec.Newer()[0]))
		target.awaitInode(t, info.ID, m.newer)
		awaitReplicas(t, []*testNode{stale, target}, info.ID, target)
		if ino := target.create(t, info.ID, "after"); ino <= abandoned {
			t.Errorf("inode %d does not follow inode %d of the replaced group", ino, abandoned)
		}
		target.accept(t, info.ID)
		eventually(t, "the hold ends", target.open(t, info.ID).MayCollect)
	})
}

// TestShelf converts a replica that an earlier release has kept, and restores it with an interruption at each step.
// The first attempt is for a generation that is then abandoned.
func TestShelf(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startCluster(t, 1, oneCopy)[0]
		ino := n.create(t, 1, "f")
		info, _ := n.recoveryOf(t, 1)
		stopped := stopForRecovery(t, n)
		s := stopped.shelf("uuid")
		succeed(t, moveReplica(stopped.groupDir(1), s.in(s.dir).groupDir(1)))
		succeed(t, s.convert())
		kept, err := s.list()
		if err != nil || len(kept[1]) != 1 || !slices.Equal(kept[1][0].Voters, []cluster.NodeID{"n1"}) {
			t.Fatalf("the shelf has %+v: %v", kept, err)
		}
		s.node.Step = func(what string) error {
			if what == "group 1: the log" {
				return cluster.EAGAIN
			}
			return nil
		}
		if err := s.restore(info, kept[1][0], 5, 2*minGap); !errors.Is(err, cluster.EAGAIN) {
			t.Fatalf("the first attempt was not interrupted: %v", err)
		}
		interruptEachStep(t, &s.node, func() error { return s.restore(info, kept[1][0], 6, minGap) })
		if kept, err = s.list(); err != nil || len(kept) > 0 {
			t.Errorf("the shelf still has %+v: %v", kept, err)
		}
		stopped.start(t).awaitInode(t, 1, ino)
	})
}

// TestGoldenKeptReplica reads the files of a node that keeps a replica, and re-encodes a reply with a replica's log.
func TestGoldenKeptReplica(t *testing.T) {
	const golden = "../../testdata/golden/v7/kept"
	s := (&Recoverer{Self: "n1", Dir: t.TempDir()}).shelf("uuid")
	want := registry.KeptReplica{Node: "n1", Generation: 40, Term: 3, Index: 20, Newest: 7, Voters: []cluster.NodeID{"n1", "n2"}, Incomplete: true}
	succeed(t, os.CopyFS(s.place(2, want).Dir, os.DirFS(golden)))
	succeed(t, os.Mkdir(s.place(2, want).groupDir(2), 0o700))
	if kept, err := s.list(); err != nil || !reflect.DeepEqual(kept[2], []registry.KeptReplica{want}) {
		t.Errorf("the shelf has %+v: %v", kept, err)
	}
	if generation, err := readGeneration(golden, 2); generation != 41 {
		t.Errorf("the generation is %d: %v", generation, err)
	}
	text, err := os.ReadFile(filepath.Join(golden, "reply.json"))
	succeed(t, err)
	var state replicaState
	succeed(t, json.Unmarshal(text, &state))
	if again, err := json.Marshal(state); string(again)+"\n" != string(text) {
		t.Errorf("the reply is now %s: %v", again, err)
	}
}

// TestUnfinishedRecoveryBlocksNoOtherVolume checks that a front-end can start while a replica cannot be shelved.
func TestUnfinishedRecoveryBlocksNoOtherVolume(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startCluster(t, 1, oneCopy)[0]
		ctx := within(t, time.Minute)
		info, _ := n.recoveryOf(t, 1)
		succeed(t, os.WriteFile(filepath.Join(n.dir, "kept"), nil, 0o600))
		succeed(t, n.StopVolume(ctx, info, GroupSurvey{}))
		time.Sleep(time.Second)
		succeed(t, n.lifecycle.waitVolume(ctx, 1, time.Time{}))

		info, _ = n.recoveryOf(t, 1)
		succeed(t, n.ContinueVolume(ctx, info, registry.KeptReplica{Node: n.Self(), Term: 1, Index: 1}))
		succeed(t, n.Ready(ctx))
		_, err := n.ClaimOwnIdentity(ctx)
		succeed(t, err)
		r, err := n.RegistryAt(ctx)
		succeed(t, err)
		if _, err := n.Volume(1); err == nil || len(r.DeferredFence(1).Nodes) == 0 {
			t.Errorf("the volume is open (%v), or has no deferred fence", err)
		}
	})
}

// TestLeftoverReplicaIsNoRival keeps a replica beside a volume without a Recovery, as an earlier release's recovery does.
func TestLeftoverReplicaIsNoRival(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startCluster(t, 1, oneCopy)[0]
		uuid := n.local.get().Cluster
		stopped := stopForRecovery(t, n)
		s := stopped.shelf(uuid)
		succeed(t, os.CopyFS(s.in(s.dir).groupDir(1), os.DirFS(stopped.groupDir(1))))
		n = stopped.start(t)
		eventually(t, "the replica is left for an export", func() bool {
			_, err := os.Stat(unusedDir(stopped.Dir, 1))
			return err == nil
		})
		if _, rec := n.recoveryOf(t, 1); rec.Held || len(rec.Kept) > 0 {
			t.Errorf("it was offered: %+v", rec)
		}
	})
}

// TestPurgeDeletesKeptReplicas purges a volume whose recovery has not ended.
func TestPurgeDeletesKeptReplicas(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, ctx := pooledCluster(t, "aa"), within(t, time.Minute)
		info, err := nodes[0].CreateVolumeIn(ctx, "v", oneCopy, "a")
		succeed(t, err)
		awaitReplicas(t, nodes, info.ID, nodes...)
		nodes[1].awaitInode(t, info.ID, nodes[0].create(t, info.ID, "f"))
		_, err = nodes[0].groups.propose0(ctx, &registry.StopVolume{ID: info.ID, Offline: true})
		succeed(t, err)
		replicas := func() (all []string) {
			for _, n := range nodes {
				kept, _ := filepath.Glob(filepath.Join(n.dir, "kept", "*", "*"))
				unused, _ := filepath.Glob(unusedDir(n.dir, info.ID))
				all = slices.Concat(all, kept, unused)
			}
			return all
		}
		eventually(t, "the volume continues, and the other replica is kept", func() bool {
			_, rec := nodes[0].recoveryOf(t, info.ID)
			return rec.Source.Node != "" && len(rec.Kept) == 1 && len(replicas()) == 1
		})
		for _, command := range []fsm.Body{&registry.DeleteVolume{ID: info.ID}, &registry.PurgeVolume{ID: info.ID, Now: true}} {
			_, err = nodes[0].groups.propose0(ctx, command)
			succeed(t, err)
		}
		eventually(t, "no replica is left", func() bool { return len(replicas()) == 0 })
	})
}

// TestRecoveryPrefersTheShelfToAnEmptyReplica recovers a cluster without pools from a node that has
// shelved its replica, and has not received another.
func TestRecoveryPrefersTheShelfToAnEmptyReplica(t *testing.T) {
	for _, state := range []string{"missing", "empty"} {
		t.Run(state, simulated(func(t *testing.T) {
			n := startCluster(t, 1, oneCopy)[0]
			ino, uuid := n.create(t, 1, "f"), n.local.get().Cluster
			info, _ := n.recoveryOf(t, 1)
			stopped := stopForRecovery(t, n)
			succeed(t, stopped.shelf(uuid).keep(stopped.Dir, info.ID))
			if state == "empty" {
				succeed(t, os.Mkdir(stopped.groupDir(info.ID), 0o750))
			}
			stopped.recoverCluster(t).awaitInode(t, info.ID, ino)
		}))
	}
}

// TestVolumeThatTheRecoveryMissed recovers a cluster from a node that was down when another pool created a
// volume. Once a node has rejoined with its replica, every node must report that, until the replica is moved elsewhere.
func TestVolumeThatTheRecoveryMissed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := pooledCluster(t, "abc")
		time.Sleep(10 * time.Second) // group 0 gets its voters
		behind := stopForRecovery(t, nodes[0])
		time.Sleep(10 * time.Second)
		info, err := nodes[1].CreateVolumeIn(within(t, time.Minute), "v", oneCopy, "b")
		succeed(t, err)
		nodes[1].create(t, info.ID, "f")
		owner := stopForRecovery(t, nodes[1])
		nodes[2].stop(t)

		recovered := behind.recoverCluster(t)
		n := owner.rejoin(t, recovered)
		kept, _ := filepath.Glob(filepath.Join(n.dir, "kept", "*", fmt.Sprint(info.ID, "-*")))
		if len(kept) != 1 {
			t.Fatalf("the node keeps %q", kept)
		}
		reports := func(by *testNode) bool { return by.Status().Details.Has(problem.VolumeMissed) }
		eventually(t, "both nodes report the volume", func() bool { return reports(n) && reports(recovered) })
		succeed(t, os.Rename(kept[0], filepath.Join(n.dir, "elsewhere")))
		eventually(t, "the reports end", func() bool { return !reports(n) && !reports(recovered) })
	})
}
