package member

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// recoverAndStart recovers the cluster from the stopped node n1 and waits until it is ready.
func recoverAndStart(t *testing.T, n *testNode) (*testNode, RecoveryPlan) {
	t.Helper()
	r := Recoverer{Self: "n1", Dir: n.dir, LogStore: group.LogWAL, Now: time.Now}
	plan, err := r.Plan()
	if err := errors.Join(err, r.Run()); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, "n1", n.dir, n.addr)
	if err := n.Ready(within(t, time.Minute)); err != nil {
		t.Fatal(err)
	}
	return n, plan
}

func TestRecoveryKeepsVolumeWhoseRecordIsLost(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, ctx := startCluster(t, 1, threeCopies)[0], within(t, testtier.Guard)
		zero, earlier := n.groupDir(0), filepath.Join(t.TempDir(), "0")
		n = restartWith(t, n, 0, func(t *testing.T, dir string) {
			if err := os.CopyFS(earlier, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
		})
		create := func(name string) cluster.VolumeID {
			info, err := n.CreateVolume(ctx, name, cluster.Class{Copies: 1})
			if err != nil {
				t.Fatal(err)
			}
			return info.ID
		}
		hasData := func(id cluster.VolumeID) bool {
			return slices.ContainsFunc(replicaOf(t, n, id).Machine.Writers(), func(w fsm.Writer) bool { return w.Nonce == 7 })
		}
		lost := create("lost")
		if _, err := propose(ctx, replicaOf(t, n, lost).Group, &fsm.OpenWriter{Node: "n1", Nonce: 7}); err != nil {
			t.Fatal(err)
		}
		n.stop(t)
		if err := errors.Join(os.RemoveAll(zero), os.Rename(earlier, zero)); err != nil {
			t.Fatal(err)
		}
		n, plan := recoverAndStart(t, n)
		if next := create("next"); hasData(next) {
			t.Fatalf("new volume %d has the state of the lost one", next)
		}
		if g := plan.Groups[len(plan.Groups)-1]; g.Volume != "recovered-2" || !g.RecordLost || !hasData(lost) {
			t.Errorf("plan: %+v, state kept: %v; want the volume back as recovered-2", g, hasData(lost))
		}
	})
}

// A single node may be recovered only if its plan reports damage.
func TestRecoveryReportsMissingLog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startCluster(t, 1, threeCopies)[0]
		for _, name := range []string{"groups/1/log", "groups/1"} {
			n.stop(t)
			removeEntry(name)(t, n.dir)
			var plan RecoveryPlan
			if n, plan = recoverAndStart(t, n); plan.Groups[0].Damage != "" || plan.Groups[1].Damage == "" {
				t.Errorf("without %s: got %+v, want damage in group 1 only", name, plan.Groups)
			}
		}
	})
}

// The first release wrote no ledger, and a corrupt one is to be deleted.
func TestFounderWithoutLedgerDoesNotBootstrap(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		for id := range cluster.GroupID(2) {
			for _, n := range nodes {
				n.stop(t)
			}
			for _, name := range []string{"replicas.json", fmt.Sprintf("groups/%d", id)} {
				removeEntry(name)(t, nodes[0].dir)
			}
			nodes[0] = startNode(t, "n1", nodes[0].dir, nodes[0].addr)
			if s := replicaOf(t, nodes[0], id).Group.Stats(); s.LastLog != 0 {
				t.Fatalf("the founder started a second history of the group: %+v", s)
			}
			nodes[1] = startNode(t, "n2", nodes[1].dir, nodes[1].addr)
			nodes[2] = startNode(t, "n3", nodes[2].dir, nodes[2].addr)
			wantEqualReplicas(t, nodes, id)
		}
	})
}
