package member

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
	"github.com/hawserfs/hawser/internal/testutil/statetest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// restartWith stops n, applies damage, if any, to a group's directory, and starts n.
func restartWith(t *testing.T, n *testNode, id cluster.GroupID, damage func(*testing.T, string), options ...func(*Config)) *testNode {
	t.Helper()
	name, dir := n.Self(), n.groupDir(id)
	n.stop(t)
	if damage != nil {
		damage(t, dir)
	}
	return startNode(t, name, n.dir, n.addr, options...)
}

func diverge(value string) func(*testing.T, string) {
	return func(t *testing.T, dir string) { statetest.Diverge(t, dir, value) }
}

func replicaOf(t *testing.T, n *testNode, id cluster.GroupID) (r *Replica) {
	t.Helper()
	eventually(t, "the replica is open", func() bool { r, _ = n.Replica(id); return r != nil })
	return r
}

func compareOn(t *testing.T, n *testNode, id cluster.GroupID) replica.Report {
	t.Helper()
	r, ctx := replicaOf(t, n, id), within(t, testtier.Guard)
	report, err := r.Compare(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Publish(ctx, report)
	return report
}

func statusSays(n *testNode, text string) bool {
	return strings.Contains(strings.Join(n.Status().Problems, "\n"), text)
}

func hasOldCopy(n *testNode, id cluster.GroupID) bool {
	_, err := os.Stat(asideDir(n.dir, id))
	return err == nil
}

// wantEqualReplicas waits for rebuilds to finish, then requires one hash on all nodes.
func wantEqualReplicas(t *testing.T, nodes []*testNode, id cluster.GroupID) {
	t.Helper()
	for _, n := range nodes {
		replicaOf(t, n, id)
		eventually(t, "no problems and no old copy", func() bool { return !hasOldCopy(n, id) && len(n.Status().Problems) == 0 })
	}
	// Calls to a node that has just started fail until the caller's dial backoff has passed.
	var report replica.Report
	eventually(t, "a comparison that reaches every node", func() bool {
		report = compareOn(t, nodes[0], id)
		return !slices.ContainsFunc(nodes, func(n *testNode) bool { return report.Of(n.Self()) == replica.Digest{} })
	})
	for _, n := range nodes {
		if d := report.Of(n.Self()); d.Hash == "" || d != report.Results[0].Digest {
			t.Fatalf("got %+v, want equal hashes", report)
		}
	}
}

func TestRejoinedFounderDoesNotBootstrap(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, ctx := votingCluster(t, 3, threeCopies), within(t, testtier.Guard)
		nodes[0].stop(t)
		if err := nodes[1].RemoveNode(ctx, "n1"); err != nil {
			t.Fatal(err)
		}
		nodes[0] = startNode(t, "n1", t.TempDir(), nodes[0].addr)
		eventually(t, "admission", func() bool { _, err := nodes[0].membership.requestJoin(ctx, nodes[1].addr, false); return err == nil })
		for _, n := range nodes[1:] { // n1 hears from group 0 only
			if err := replicaOf(t, n, 1).Group.Close(); err != nil {
				t.Fatal(err)
			}
		}
		err := nodes[0].Join(within(t, 15*time.Second), nodes[1].addr)
		g := replicaOf(t, nodes[0], 1).Group
		if _, abstains := g.CatchingUp(); err != nil || g.Stats().LastLog != 0 || !abstains {
			t.Fatalf("join: %v, abstains: %v, %+v; want an empty member that waits", err, abstains, g.Stats())
		}
		for i, n := range nodes {
			nodes[i] = restartWith(t, n, 1, nil)
		}
		wantEqualReplicas(t, nodes, 1)
	})
}

func TestDivergedLeaderIsRebuilt(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		for id := range cluster.GroupID(2) {
			var restarted atomic.Bool
			nodes[0] = restartWith(t, nodes[0], id, diverge("x"), func(c *Config) {
				c.CompareEvery, c.Restart = 2*time.Second, func() { restarted.Store(true) }
			})
			// Only n1 compares that often, and only as the leader.
			eventually(t, "a periodic comparison", func() bool {
				for _, n := range nodes[1:] {
					_ = replicaOf(t, n, id).Group.TransferLeadership(within(t, time.Second))
				}
				return restarted.Load()
			})
			eventually(t, "n1 leads no more", func() bool { return !replicaOf(t, nodes[0], id).Group.IsLeader() })
			if nodes[0].Valid() || !statusSays(nodes[1], "the replica on node n1 differs") {
				t.Fatalf("n1 serves: %v; problems: %q", nodes[0].Valid(), nodes[1].Status().Problems)
			}
			nodes[0] = restartWith(t, nodes[0], id, nil)
			if _, ok := replicaOf(t, nodes[0], id).Machine.Reader().Get(nil, []byte("\xfeunused")); ok {
				t.Fatal("the diverged state is open again")
			}
			wantEqualReplicas(t, nodes, id)
		}
	})
}

func TestNoMajorityRebuildsNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		for i, value := range []string{"x", "y"} {
			nodes[i] = restartWith(t, nodes[i], 1, diverge(value))
			replicaOf(t, nodes[i], 1)
		}
		// A comparison skips a node that cannot be called yet after its restart.
		eventually(t, "all nodes are compared", func() bool {
			for _, x := range compareOn(t, nodes[2], 1).Results {
				if x.Skipped != "" {
					return false
				}
			}
			return true
		})
		for _, n := range nodes {
			if !statusSays(n, "no majority agrees") || n.Faults().Cause() != "" {
				t.Errorf("%s: problems %q, want only that no majority agrees", n.Self(), n.Status().Problems)
			}
		}
	})
}

func removeEntry(name string) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCorruptReplicaIsRebuilt(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		for id := range cluster.GroupID(2) {
			// A missing directory is also what a crash in the middle of a rebuild leaves.
			for _, damage := range []func(*testing.T, string){statetest.Truncate, removeEntry(""), removeEntry("log")} {
				nodes[0] = restartWith(t, nodes[0], id, damage)
				replicaOf(t, nodes[0], id)
				nodes[0] = restartWith(t, nodes[0], id, nil) // interrupts the rebuild
				wantEqualReplicas(t, nodes, id)
			}
			var restarted atomic.Bool
			nodes[0] = restartWith(t, nodes[0], id, statetest.FlipBit, func(c *Config) { c.Restart = func() { restarted.Store(true) } })
			replicaOf(t, nodes[0], id)
			compareOn(t, nodes[1], id)
			eventually(t, "the restart", restarted.Load)
			nodes[0] = restartWith(t, nodes[0], id, nil)
			wantEqualReplicas(t, nodes, id)
		}
	})
}

func TestRebuildFromSnapshot(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		for i, n := range nodes {
			nodes[i] = restartWith(t, n, 1, nil, func(c *Config) { c.TrailingLogs = 1 })
		}
		wantEqualReplicas(t, nodes, 1)
		for _, n := range nodes {
			if g := replicaOf(t, n, 1).Group; g.Snapshot() != nil || g.Stats().FirstLog <= 1 {
				t.Fatalf("the log was not compacted: %+v", g.Stats())
			}
		}
		nodes[0] = restartWith(t, nodes[0], 1, removeEntry("state"))
		wantEqualReplicas(t, nodes, 1)
	})
}

func TestRebuildWaitsForQuorum(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		nodes[2].stop(t)
		// Only n1 and n2 have this entry.
		if _, err := propose(within(t, testtier.Guard), replicaOf(t, nodes[0], 1).Group, &fsm.OpenWriter{Node: "n2", Nonce: 7}); err != nil {
			t.Fatal(err)
		}
		nodes[0] = restartWith(t, nodes[0], 1, statetest.Truncate)
		eventually(t, "a decision", func() bool { return statusSays(nodes[0], "left in place") || hasOldCopy(nodes[0], 1) })
		if hasOldCopy(nodes[0], 1) {
			t.Fatal("the replica was replaced without a quorum")
		}
		nodes[2] = startNode(t, "n3", nodes[2].dir, nodes[2].addr)
		wantEqualReplicas(t, nodes, 1)
		if !slices.ContainsFunc(replicaOf(t, nodes[0], 1).Machine.Writers(), func(w fsm.Writer) bool { return w.Nonce == 7 }) {
			t.Error("an acknowledged entry is lost")
		}
	})
}

func TestOnlyCopyStaysInService(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startCluster(t, 1, threeCopies)[0]
		for _, damage := range []func(*testing.T, string){statetest.FlipBit, nil} {
			n = restartWith(t, n, 1, damage, func(c *Config) { c.Restart = func() { t.Error("restarted") } })
			compareOn(t, n, 1)
			if !statusSays(n, "the replica on node n1 is corrupt") || hasOldCopy(n, 1) || !n.Volumes()[0].View().Formatted() {
				t.Fatalf("problems %q, moved: %v; want the corrupt state reported and in use", n.Status().Problems, hasOldCopy(n, 1))
			}
		}
	})
}

func TestRecoveryRefusesUnverifiedReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n1 := startNode(t, "n1", t.TempDir(), loopback.Any())
		n2, ctx := startNode(t, "n2", t.TempDir(), loopback.Any()), within(t, testtier.Guard)
		if err := errors.Join(n1.Init(ctx, "test", cluster.Class{Copies: 1}), n2.Join(ctx, n1.addr)); err != nil {
			t.Fatal(err)
		}
		n2 = restartWith(t, n2, 1, statetest.Truncate)
		if err := n2.Ready(ctx); err != nil || !hasOldCopy(n2, 1) {
			t.Errorf("ready: %v; old copy kept: %v", err, hasOldCopy(n2, 1))
		}
		n2.stop(t)
		if err := (&Recoverer{Dir: n2.dir, Self: "n2", Now: time.Now}).Run(); err == nil || !strings.Contains(err.Error(), "not verified") {
			t.Errorf("recovery from an unverified replica: got %v, want a refusal", err)
		}
	})
}
