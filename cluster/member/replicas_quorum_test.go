package member

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// n1 is still empty after its rebuild when n2, which is usable, finds a bad block.
func TestRebuildWaitsForAnotherRebuild(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		short := func(c *Config) { c.TrailingLogs = 1 }
		for i, n := range nodes {
			nodes[i] = restartWith(t, n, 1, nil, short)
		}
		wantEqualReplicas(t, nodes, 1)
		eventually(t, "n3 leads", func() bool {
			for _, n := range nodes[:2] {
				_ = replicaOf(t, n, 1).Group.TransferLeadershipTo(within(t, time.Second), "n3")
			}
			time.Sleep(time.Second)
			return replicaOf(t, nodes[2], 1).Group.IsLeader()
		})
		for _, n := range nodes {
			succeed(t, replicaOf(t, n, 1).Group.Snapshot())
		}
		// Stands in for a transfer that takes minutes.
		tmp := filepath.Join(nodes[2].groupDir(1), "tmp")
		succeed(t, os.RemoveAll(tmp))
		succeed(t, os.WriteFile(tmp, nil, 0o600))
		bad := func(t *testing.T, dir string) {
			succeed(t, os.WriteFile(filepath.Join(dir, "DAMAGED"), []byte(`{"diverged":false,"reason":"a bad block"}`), 0o600))
		}
		nodes[0] = restartWith(t, nodes[0], 1, bad, short)
		time.Sleep(15 * time.Second)
		if s := replicaOf(t, nodes[0], 1).Group.Stats(); s.LastLog != 0 || !replicaOf(t, nodes[2], 1).Group.IsLeader() {
			t.Fatalf("setup: %+v", s)
		}
		nodes[1] = restartWith(t, nodes[1], 1, bad, short)
		replicaOf(t, nodes[1], 1)
		if hasOldCopy(nodes[1], 1) {
			t.Fatal("n2 gave up its replica while n1 is empty")
		}
		nodes[2] = restartWith(t, nodes[2], 1, nil, short)
		if _, err := replicaOf(t, nodes[2], 1).Group.ReadIndex(within(t, 3*time.Minute)); err != nil {
			t.Errorf("all three are up, and the volume has no leader after 3 minutes: %v; %q", err, nodes[2].Status().Problems)
		}
	})
}

// The founder keeps node.json but loses replicas.json and groups/.
func TestFounderThatLostItsGroupsDoesNotBootstrap(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		for _, n := range nodes {
			n.stop(t)
		}
		for _, name := range []string{"replicas.json", "groups"} {
			removeEntry(name)(t, nodes[0].dir)
		}
		nodes[0] = startNode(t, "n1", nodes[0].dir, nodes[0].addr)
		if s := replicaOf(t, nodes[0], 0).Group.Stats(); s.LastLog != 0 {
			t.Fatalf("the founder started a second history of group 0: %+v", s)
		}
		fails(t, "init", nodes[0].Init(within(t, time.Minute), "test", cluster.Class{Copies: 3}), "has lost its records")
		if len(nodes[0].Status().Problems) == 0 {
			t.Error("the founder reports no problem")
		}
		nodes[1] = startNode(t, "n2", nodes[1].dir, nodes[1].addr)
		nodes[2] = startNode(t, "n3", nodes[2].dir, nodes[2].addr)
		for id := range cluster.GroupID(2) {
			wantEqualReplicas(t, nodes, id)
		}
	})
}

func TestGoldenFounderDoesNotFoundAgain(t *testing.T) {
	id, err := readIdentity("../../testdata/golden/v6", "n1")
	if err != nil || !id.Founder || id.mayFound() {
		t.Errorf("got %+v, %v; want a founder that has bootstrapped", id, err)
	}
}
