package member

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

func dataOnly(c *Config) { c.Roles = registry.RoleData }

func TestPlanHolders(t *testing.T) {
	all := []registry.Node{
		{ID: "d1", Roles: registry.RoleData, Joined: 2},
		{ID: "d2", Roles: registry.RoleData, Joined: 1},
		{ID: "gone", Roles: registry.AllRoles, State: registry.NodeRemoved},
		{ID: "m", Roles: registry.RoleMeta},
		{ID: "n", Roles: registry.RoleNFS},
		{ID: "x", Roles: registry.AllRoles},
	}
	for want, got := range map[string]map[cluster.NodeID]bool{
		"[m n x]":    planHolders(all, []group.Member{{ID: "d1"}}),
		"[d1 m n x]": planHolders(all, []group.Member{{ID: "d1", Voter: true}}),
		"[d2 m n]":   planHolders(all[:5], nil),
	} {
		if fmt.Sprint(slices.Sorted(maps.Keys(got))) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}

func TestDataOnlyNodeDropsReplicas(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		ctx := within(t, time.Hour)
		n1 := startNode(t, "n1", t.TempDir(), loopback.Any())
		succeed(t, n1.Init(ctx, "c", cluster.Class{Copies: 3}))
		join := func(name cluster.NodeID, options ...func(*Config)) *testNode {
			n := startNode(t, name, t.TempDir(), loopback.Any(), options...)
			succeed(t, n.Join(ctx, n1.addr))
			return n
		}
		restart := func(n *testNode, options ...func(*Config)) *testNode {
			name := n.Self()
			n.stop(t)
			return startNode(t, name, n.dir, n.addr, options...)
		}
		keeps := func(n *testNode, when string) {
			t.Helper()
			if time.Sleep(10 * time.Second); !hasVolumeReplicas(n.dir) {
				t.Fatalf("%s dropped its replica %s", n.Self(), when)
			}
		}
		n2, n3, n4 := join("n2"), join("n3"), join("n4")
		eventually(t, "n4 has a replica", func() bool { return hasVolumeReplicas(n4.dir) })
		n3.stop(t)
		time.Sleep(5 * time.Second)
		n4 = restart(n4, dataOnly)
		keeps(n4, "while only two other copies were up")
		startNode(t, "n3", n3.dir, n3.addr)
		eventually(t, "n4 drops its replica", func() bool { return !hasVolumeReplicas(n4.dir) })

		// The founder and n4 swap roles, and the founder gets its own back.
		n4, n1 = restart(n4), restart(n1, dataOnly)
		eventually(t, "n1 drops its replica", func() bool { return !hasVolumeReplicas(n1.dir) })
		if got := votersOf(replicaOf(t, n2, 1).Group.Stats().Members); len(got) != 3 || !slices.Contains(got, "n4") {
			t.Errorf("voters %v, want n2, n3 and n4", got)
		}
		if n1.lifecycle.founds(n2.Volumes()[0].Info) {
			t.Error("the founder would bootstrap the volume again")
		}
		n1 = restart(n1)
		succeed(t, n1.Ready(ctx))
		eventually(t, "all is well", func() bool { return len(n1.Status().Problems) == 0 })
		if hasOldCopy(n1, 1) || hasOldCopy(n4, 1) {
			t.Error("a dropped replica was treated as lost")
		}
	})
}

func TestRecoveryRefusesUndroppedReplica(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		ctx := within(t, time.Hour)
		n1 := startNode(t, "n1", t.TempDir(), loopback.Any())
		succeed(t, n1.Init(ctx, "c", cluster.Class{Copies: 1}))
		d := startNode(t, "d", t.TempDir(), loopback.Any(), dataOnly)
		succeed(t, d.Join(ctx, n1.addr))
		succeed(t, d.lifecycle.waitVolume(ctx, 1, time.Time{}))
		time.Sleep(5 * time.Second)
		d.stop(t)
		r := Recoverer{Self: "d", Dir: d.dir, LogStore: group.LogWAL, Now: time.Now}
		_, err := r.Plan() // it is one of only two replicas
		succeed(t, err)
		stale := t.TempDir()
		succeed(t, os.CopyFS(stale, os.DirFS(r.groupDir(1))))

		d = startNode(t, "d", d.dir, d.addr, dataOnly)
		for _, name := range []cluster.NodeID{"n2", "n3"} {
			succeed(t, startNode(t, name, t.TempDir(), loopback.Any()).Join(ctx, n1.addr))
		}
		eventually(t, "d drops its replica", func() bool { return !hasVolumeReplicas(d.dir) })
		d.stop(t)
		succeed(t, os.Rename(stale, r.groupDir(1))) // as if it had stopped before the drop
		if err := r.Run(); !errors.Is(err, errDataOnly) {
			t.Errorf("got %v, want %v", err, errDataOnly)
		}
	})
}

// The dead voter must leave first, although the live one was removed later.
func TestOverlappingRemovals(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		nodes, ctx := votingCluster(t, 3, threeCopies), within(t, time.Hour)
		n1 := nodes[0]
		nodes[2].stop(t)
		// Both commit before the reconcile loop runs.
		succeed(t, n1.RemoveNode(ctx, "n3"))
		time.Sleep(time.Microsecond)
		succeed(t, n1.RemoveNode(ctx, "n2"))
		eventually(t, "both have left", func() bool {
			ctx := within(t, time.Second)
			return n1.membership.checkRemoved(ctx, "n2") == nil && n1.membership.checkRemoved(ctx, "n3") == nil
		})
	})
}
