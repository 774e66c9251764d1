package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

func TestMoveVolume(t *testing.T) { simulate(t, testMoveVolume) }

func testMoveVolume(t *testing.T) {
	nodes, ctx := pooledCluster(t, "abbb"), within(t, 10*time.Minute)
	a, b := nodes[0], nodes[1:]
	for _, n := range b {
		attach(t, n)
	}
	client, main := clientOf(t, a), a.open(t, 1)
	if err := a.MoveVolume(ctx, 1, "c", false); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("a move to an unknown pool: %v", err)
	}

	// The old front-end has a delegation at first. Later it takes a lock at the last moment.
	var recalls atomic.Int32
	var state atomic.Pointer[ClientState]
	state.Store(&ClientState{Delegations: 1})
	switching, resume := make(chan struct{}), make(chan struct{})
	defer a.OnMove(func(ctx context.Context, _ cluster.VolumeID) (ClientState, error) {
		if m := main.Record().Move; m.Phase == registry.MoveSwitching && !m.Force {
			close(switching)
			<-resume
		}
		recalls.Add(1)
		return *state.Load(), nil
	})()
	stays := func(why string) {
		t.Helper()
		time.Sleep(5 * time.Second)
		if info := main.Record(); info.Pool != "a" || info.Move.Phase != registry.MoveCopying {
			t.Fatalf("despite %s, the volume is in pool %s and the move is %+v", why, info.Pool, info.Move)
		}
	}
	succeed(t, a.MoveVolume(ctx, 1, "b", false))
	for why, s := range map[string]ClientState{"1 delegations": {Delegations: 1}, "2 server-side copies": {Copies: 2}, "3 locks on files in snapshots": {SnapshotLocks: 3}} {
		state.Store(&s)
		stays(why)
		if p, err := a.MoveProgress(ctx, main); err != nil || !strings.Contains(p.Waiting, why) {
			t.Errorf("the progress is %+v: %v", p, err)
		}
	}
	if !b[0].hasGroup(1) || len(b[0].Volumes()) != 0 {
		t.Error("the new replica is missing, or counts as one that its node serves")
	}
	succeed(t, a.CancelMove(ctx, 1))
	awaitReplicas(t, nodes, 1, a)

	state.Store(new(ClientState))
	succeed(t, a.MoveVolume(ctx, 1, "b", false))
	<-switching
	ino := lockFor(t, ctx, main, "n1", "f", client)
	close(resume)
	stays("a lock")
	// A write delegation looks like a lock, and would never be returned without a recall.
	before := recalls.Load()
	eventually(t, "delegations are recalled despite the lock", func() bool { return recalls.Load() > before })
	if p, err := a.MoveProgress(ctx, main); err != nil || !strings.Contains(p.Waiting, "--force") || len(p.Replicas) != 3 || !p.Replicas[0].Current {
		t.Errorf("the progress is %+v: %v", p, err)
	}

	// The new pool must find the old writer fenced and the lock gone at the moment when it may serve.
	var clean atomic.Bool
	defer a.OnVolumeRecord(func(cluster.VolumeID) {
		if m := main.Record().Move; m.Phase == registry.MoveFinishing {
			clean.Store(!locked(main, ino) && !slices.ContainsFunc(main.Machine.Writers(), func(w fsm.Writer) bool { return !w.Fenced }))
		}
	})()
	state.Store(&ClientState{SnapshotLocks: 1})
	succeed(t, a.MoveVolume(ctx, 1, "b", true))
	awaitReplicas(t, nodes, 1, b...)
	if !clean.Load() {
		t.Error("the volume changed pools with a writer or a lock of the old one")
	}

	attach(t, a)
	succeed(t, b[0].MoveVolume(ctx, 1, "a", true))
	awaitReplicas(t, nodes, 1, a)
	if _, ok := a.open(t, 1).View().Inode(ino); !ok {
		t.Error("the file is gone")
	}
}

// A move waits for a client that could hang, even while that client's node is down, and names it. Its
// record delays no move out of another pool.
func TestMoveAwaitsMountAtRisk(t *testing.T) {
	testtier.Slow(t)
	simulate(t, testMoveAwaitsMountAtRisk)
}

func testMoveAwaitsMountAtRisk(t *testing.T) {
	atRisk := func(c *Config) {
		c.FenceAfter = time.Hour // the clients of a fenced node lose their records
		c.PeerAtRisk = func(cluster.ClientRecord) string { return "192.0.2.1" }
	}
	var nodes []*testNode
	for i, pool := range "aaab" {
		nodes = append(nodes, startNode(t, cluster.NodeID(fmt.Sprint("n", i+1)), t.TempDir(), loopback.Any(), inPool(string(pool)), atRisk))
	}
	form(t, oneCopy, nodes...)
	a, b, ctx := nodes[0], nodes[3], within(t, 10*time.Minute)
	for _, n := range nodes {
		attach(t, n)
	}
	awaitReplicas(t, nodes, 1, nodes[:3]...)
	clientOf(t, nodes[2])
	succeed(t, a.MoveVolume(ctx, 1, "b", false))
	nodes[2].stop(t)
	time.Sleep(2 * slowMove)
	for _, n := range nodes[:2] {
		if p, err := n.MoveProgress(ctx, n.open(t, 1)); err != nil || !strings.Contains(p.Waiting, "mounted (192.0.2.1)") {
			t.Fatalf("on %s, the progress is %+v: %v", n.Self(), p, err)
		}
	}
	r, err := a.Registry()
	succeed(t, err)
	if obstacle := a.MountsAtRisk(r, registry.Volume{ID: 1, Pool: "b"}); obstacle != "" {
		t.Errorf("a volume of pool b would wait: %s", obstacle)
	}
	succeed(t, a.MoveVolume(ctx, 1, "b", true))
	awaitReplicas(t, nodes, 1, b)
}

func TestLeavingNode(t *testing.T) {
	nodes := []registry.Node{{ID: "n1", Pool: "a"}, {ID: "n2", Pool: "b"}}
	members := []group.Member{{ID: "n1"}, {ID: "n2"}}
	for _, c := range []struct {
		members []group.Member
		up      bool
		want    string
	}{
		{members, true, "node n1 is leaving the volume's group"},
		{members, false, "node n1 has yet to leave the volume's group, and node n2 of pool b is down or sick"},
		{members[1:], false, ""},
	} {
		if got := leavingNode(nodes, c.members, "b", table{Up: map[cluster.NodeID]bool{"n2": c.up}}); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
