package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// A testNode is a node of a cluster in this process.
type testNode struct {
	*Node
	dir, addr, store string
	full             atomic.Bool // the store
	disk             fakeDisk
	endpoint         *peer.Endpoint
	rdma             RDMAState // what the node reports while it raises an old level
}

func startNode(t *testing.T, name cluster.NodeID, dir, addr string, options ...func(*Config)) *testNode {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	if os.Getenv("HAWSER_TEST_LOG") != "" {
		log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	ep, err := peer.Listen(peer.Config{Self: name, Listen: addr, Network: testNetwork, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	n := &testNode{dir: dir, addr: ep.Addr().String(), endpoint: ep, store: fmt.Sprintf("%032x", name)}
	cfg := Config{
		Self: name, Dir: dir, Peer: ep, PeerAddr: n.addr, Roles: registry.AllRoles,
		Stores: func() []StoreReport { return []StoreReport{{UUID: n.store, Capacity: 1 << 30, Full: n.full.Load()}} },
		Busy:   func() bool { return false }, HookFaults: func() HookFaults { return nil }, Crashes: func() int { return 0 },
		RDMA: func() (none RDMAState) { return none }, LostAfter: func() time.Duration { return math.MaxInt64 },
		PeerAtRisk:       func(cluster.ClientRecord) string { return "" },
		NameHolder:       func(registry.View, *Volume, uint64) string { return "a client" },
		Releasing:        func(registry.View, *Volume, uint64) {},
		HeartbeatTimeout: time.Second, CacheBytes: 8 << 20, ProbeDisk: n.disk.write,
		TakeoverAfter: 3 * time.Second, DownAfter: 4 * time.Second, FenceAfter: 6 * time.Second, Logger: log,
	}
	for _, option := range options {
		option(&cfg)
	}
	n.Node, err = Start(cfg)
	if err != nil {
		t.Fatal(errors.Join(err, ep.Close()))
	}
	t.Cleanup(func() { n.stop(t) })
	return n
}

func (n *testNode) stop(t *testing.T) {
	if n.Node == nil {
		return
	}
	if err := errors.Join(n.Close(), n.endpoint.Close()); err != nil {
		t.Error(err)
	}
	n.Node = nil
}

// CreateVolume creates a volume in the least loaded pool, as `hawser volume create` does.
func (n *testNode) CreateVolume(ctx context.Context, name string, class cluster.Class) (registry.Volume, error) {
	pool, err := n.LeastLoadedPool(ctx)
	if err != nil {
		return registry.Volume{}, err
	}
	return n.CreateVolumeIn(ctx, name, class, pool)
}

// RemoveNode removes a node without a check.
func (n *testNode) RemoveNode(ctx context.Context, id cluster.NodeID) error {
	return n.RemoveNodeIf(ctx, id, func() error { return nil })
}

// within returns a context for a step of a test.
func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// eventually is testtier.Eventually with a tighter limit, which is an assertion on the fake clock.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	if !testtier.Within(time.Minute, cond) {
		t.Fatalf("%s: not within a minute", what)
	}
}

// The classes that tests give to a cluster's first volume.
var oneCopy, threeCopies = cluster.Class{Copies: 1}, cluster.Class{Copies: 3}

// startCluster starts the nodes n1, n2 and so on, and makes them a cluster.
func startCluster(t *testing.T, size int, class cluster.Class, options ...func(*Config)) (nodes []*testNode) {
	t.Helper()
	for i := range size {
		nodes = append(nodes, startNode(t, cluster.NodeID(fmt.Sprint("n", i+1)), t.TempDir(), loopback.Any(), options...))
	}
	form(t, class, nodes...)
	return nodes
}

// votingCluster is startCluster, but also waits until all nodes vote.
func votingCluster(t *testing.T, size int, class cluster.Class, options ...func(*Config)) []*testNode {
	t.Helper()
	nodes := startCluster(t, size, class, options...)
	awaitVoters(t, nodes...)
	return nodes
}

// form creates a cluster on the first node, and joins the others to it.
func form(t *testing.T, class cluster.Class, nodes ...*testNode) {
	t.Helper()
	succeed(t, nodes[0].Init(within(t, 20*time.Second), "test", class))
	for _, n := range nodes[1:] {
		succeed(t, n.Join(within(t, 20*time.Second), nodes[0].addr))
	}
}

// awaitVoters waits until each node of a new cluster knows the leaders of both groups,
// and that all nodes vote in them.
func awaitVoters(t *testing.T, nodes ...*testNode) {
	t.Helper()
	incomplete := func(g GroupStatus) bool {
		return g.Leader == "" || len(g.Members) != len(nodes) || slices.ContainsFunc(g.Members, func(m MemberStatus) bool { return !m.Voter })
	}
	eventually(t, "all nodes vote in every group", func() bool {
		return !slices.ContainsFunc(nodes, func(n *testNode) bool {
			groups := n.Status().Groups
			return len(groups) != 2 || slices.ContainsFunc(groups, incomplete)
		})
	})
}

// atLevel makes a node create its cluster at a feature level.
func atLevel(level cluster.Level) func(*Config) {
	return func(c *Config) { c.InitialLevel = level }
}
