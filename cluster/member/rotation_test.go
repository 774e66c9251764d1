package member

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/tools/loopback"
)

// awaitRotation waits until the nodes have only new keys, and checks that they still work.
func awaitRotation(t *testing.T, before cluster.Trust, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, "the rotation on "+string(n.Self()), func() bool {
			saved := n.local.get().Trust
			return saved.Rotation == cluster.NotRotating && !bytes.Equal(saved.CA, before.CA)
		})
		old, _ := before.Node(n.Self())
		if keys := loadKeys(n.dir); len(keys) != 1 || bytes.Equal(keys[0].Public(), old.Key) {
			t.Errorf("%s has %d key files, or still has its old key", n.Self(), len(keys))
		}
		succeed(t, n.Ready(within(t, time.Minute)))
	}
	awaitSecrets(t, nodes...)
}

func TestRotation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ctx := within(t, 10*time.Minute)
		n1, n2, n3 := secureCluster3(t)
		n1.addSecrets(t)
		before, token := n1.keys.trust(), n1.token(t, time.Hour)
		leaked := t.TempDir()
		for _, name := range []string{"node.json", keyFile} {
			data, err := os.ReadFile(filepath.Join(n3.dir, name))
			succeed(t, errors.Join(err, os.WriteFile(filepath.Join(leaked, name), data, 0o600)))
		}
		security, err := PeerSecurity(leaked, "n3")
		succeed(t, err)
		oldN3, err := peer.Listen(peer.Config{Self: "n3", ClusterID: n1.Obituary().Cluster, Listen: loopback.Any(), Network: testNetwork, Security: security})
		succeed(t, err)
		defer oldN3.Close()
		succeed(t, oldN3.Ping(ctx, n1.addr))

		n3.stop(t)
		if wantRefusal(t, n2.Security().Rotate(ctx), "node n3"); n2.keys.trust().Version != before.Version {
			t.Error("a rotation began although a node is down")
		}
		n3 = n3.restarted(t, "n3")
		succeed(t, n3.Ready(ctx))
		time.Sleep(2 * time.Second) // the dial backoff ends

		zero, _ := n1.groups.group0()
		term := zero.group.Stats().Term
		succeed(t, n2.Security().Rotate(ctx))
		if awaitRotation(t, before, n1, n2, n3); zero.group.Stats().Term != term {
			t.Error("the rotation caused an election")
		}
		if oldN3.Ping(ctx, n1.addr) == nil || hasSecrets(NewSecretReader(n1.Registry, leaked)) {
			t.Error("an old key still authenticates, or decrypts the secrets")
		}
		wantRefusal(t, startNode(t, "n4", t.TempDir(), loopback.Any()).Security().Join(ctx, n1.addr, token), "token")
		awaitSecrets(t, n3.enrollNew(t, "n4"))
	})
}

// A slowNetwork takes as long to connect as a busy machine needs for a TLS handshake.
type slowNetwork struct{ peer.Network }

func (n slowNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if !wait.Sleep(ctx, 240*time.Millisecond) {
		return nil, ctx.Err()
	}
	return n.Network.Dial(ctx, addr)
}

// TestRotationKeepsLeader rotates the keys on a network whose connections are slow to open. Each
// rotation closes Raft's connections. The leader must replace them before it has to step down.
func TestRotationKeepsLeader(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T) {
		testNetwork = slowNetwork{testNetwork}
		n1, n2, _ := secureCluster3(t)
		zero, err := n1.groups.group0()
		succeed(t, err)
		term := zero.group.Stats().Term
		for i := range 20 {
			succeed(t, n2.Security().Rotate(within(t, time.Minute)))
			time.Sleep(3 * time.Second) // an election would end
			if zero.group.Stats().Term != term {
				t.Fatalf("rotation %d caused an election", i+1)
			}
		}
	})
}

// A lanHost listens on its own address, and not on the loopback address that the fixture asks for.
type lanHost struct {
	*memnet.Host
	addr string
}

func (h lanHost) Listen(string) (net.Listener, error) { return h.Host.Listen(h.addr) }

// TestRotationSurvivesStalledLeader stalls the leader of group 0 just before a rotation, or in the
// middle of it. The stall is long enough for an election, and for the other nodes to close their
// connections to the leader. Rotate runs on a follower, and must finish the rotation.
func TestRotationSurvivesStalledLeader(t *testing.T) {
	testtier.Slow(t)
	for name, stage := range map[string]cluster.Rotation{
		"before": cluster.NotRotating, "announced": cluster.RotationAnnounced, "switched": cluster.RotationSwitched,
	} {
		t.Run(name, simulated(func(t *testing.T) {
			lan := memnet.NewLAN(1)
			boot := func(ip string) *memnet.Host {
				host := lan.Boot(netip.MustParseAddr(ip))
				testNetwork = lanHost{host, net.JoinHostPort(ip, "7000")}
				return host
			}
			leaderHost := boot("10.0.0.1")
			n1 := secureFounder(t)
			boot("10.0.0.2")
			n2 := n1.enrollNew(t, "n2")
			boot("10.0.0.3")
			n3 := n1.enrollNew(t, "n3")
			awaitVoters(t, n1, n2, n3)
			n1.addSecrets(t)
			zero, err := n1.groups.group0()
			succeed(t, err)
			if !zero.group.IsLeader() {
				t.Fatal("the founder does not lead group 0")
			}
			before, term := n2.keys.trust(), zero.group.Stats().Term

			ctx, rotated := within(t, 2*time.Minute), make(chan error, 1)
			go func() { rotated <- n2.Security().Rotate(ctx) }()
			for n2.keys.trust().Rotation != stage && ctx.Err() == nil {
				time.Sleep(100 * time.Microsecond) // less than the latency of a message
			}
			leaderHost.Freeze()
			time.Sleep(8 * time.Second)
			leaderHost.Thaw()
			succeed(t, <-rotated)
			awaitRotation(t, before, n1, n2, n3)
			if zero.group.Stats().Term == term {
				t.Error("the stall caused no election")
			}
		}))
	}
}

// interruptRotation commits a number of changes. The victim confirms the last of them, and stops before it is committed.
func interruptRotation(t *testing.T, n, victim *testNode, changes int) {
	t.Helper()
	ctx := within(t, 5*time.Minute)
	for range changes - 1 {
		succeed(t, n.rotation.firstStep()(ctx))
	}
	succeed(t, n.trust.update(ctx, func(trust *cluster.Trust) (_ bool, err error) {
		if trust.Rotation == cluster.RotationSwitched {
			err = n.rotation.retire(ctx, trust)
		} else {
			err = n.rotation.announceOrSwitch(ctx, trust)
		}
		victim.stop(t)
		return true, err
	}))
}

// TestRepeatedStepRotatesOnce repeats the first step of a rotation after another node has finished that rotation, as
// Rotate does if the step's outcome is unknown. No second rotation may begin, at whichever stage the first attempt came.
func TestRepeatedStepRotatesOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ctx := within(t, 10*time.Minute)
		n1, n2, _ := secureCluster3(t)
		for stage := range 3 {
			for range stage {
				succeed(t, n1.rotation.firstStep()(ctx))
			}
			step := n2.rotation.firstStep()
			succeed(t, step(ctx))
			succeed(t, n2.rotation.finish(ctx))
			succeed(t, step(ctx))
			if got := n2.keys.trust().Rotation; got != cluster.NotRotating {
				t.Fatalf("after a first attempt at stage %d, a second rotation is at stage %d", stage, got)
			}
		}
	})
}

func TestRotationSurvivesStops(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T) {
		n1, n2, n3 := secureCluster3(t)
		n1.addSecrets(t)
		for changes := 1; changes <= 3; changes++ {
			before := n1.keys.trust()
			interruptRotation(t, n1, n3, changes)
			if time.Sleep(15 * time.Second); changes < 3 && n1.keys.trust().Rotation != cluster.Rotation(changes) {
				t.Fatalf("after %d changes, the rotation went on without n3", changes)
			}
			if changes == 1 {
				time.Sleep(rotationPausedAfter)
				if !n2.Security().Problems().Has(problem.RotationPaused) {
					t.Error("health does not report the paused rotation")
				}
			}
			// The node that is behind must form a quorum with one that is not.
			n1.stop(t)
			n2, n3 = n2.restarted(t, "n2"), n3.restarted(t, "n3")
			succeed(t, n3.Ready(within(t, time.Minute)))
			n1 = n1.restarted(t, "n1")
			awaitRotation(t, before, n1, n2, n3)
			time.Sleep(2 * time.Second) // the dial backoff ends
		}
	})
}

func TestRotationAndMembership(t *testing.T) {
	testtier.FullOnly(t)
	for name, finish := range map[string]func(t *testing.T, n1, n2, n3 *testNode) []*testNode{
		"replacement": func(t *testing.T, n1, n2, _ *testNode) []*testNode {
			time.Sleep(10 * time.Second) // n3 is marked down
			n3 := startNode(t, "n3", t.TempDir(), loopback.Any())
			eventually(t, "the replacement", func() bool { return n3.Replace(within(t, time.Minute), n1.addr, n1.token(t, time.Hour)) == nil })
			return []*testNode{n1, n2, n3}
		},
		"join": func(t *testing.T, n1, n2, n3 *testNode) []*testNode {
			n4 := n2.enrollNew(t, "n4")
			token := n1.token(t, time.Hour)
			n3 = n3.restarted(t, "n3")
			succeed(t, n3.Security().Join(within(t, time.Minute), n1.addr, token)) // as for a node that knows no member
			return []*testNode{n1, n2, n3, n4}
		},
		"recovery": func(t *testing.T, n1, n2, _ *testNode) []*testNode {
			n1.stop(t)
			n2.stop(t)
			succeed(t, (&Recoverer{Self: "n1", Dir: n1.dir, Now: time.Now}).Run())
			return []*testNode{n1.restarted(t, "n1")}
		},
	} {
		for changes, stage := range map[int]string{1: "announced", 2: "switched"} {
			t.Run(name+"/"+stage, simulated(func(t *testing.T) {
				n1, n2, n3 := secureCluster3(t)
				n1.addSecrets(t)
				before := n1.keys.trust()
				interruptRotation(t, n1, n3, changes)
				awaitRotation(t, before, finish(t, n1, n2, n3)...)
			}))
		}
	}
}
