package member

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// failure returns the error that a node lists for a job, or "".
func (n *testNode) failure(job string) string {
	for _, s := range n.cfg.Runner.List() {
		if s.Name == job {
			return s.Error
		}
	}
	return ""
}

// wantLasting checks that a job that has just begun to fail is listed with its cause, and that it
// becomes a problem only after the runner's delay.
func (n *testNode) wantLasting(t *testing.T, job, cause string) {
	t.Helper()
	reported := func() bool {
		return slices.ContainsFunc(n.cfg.Runner.Problems().Texts(), func(text string) bool { return strings.HasPrefix(text, job+" ") })
	}
	eventually(t, job+" fails", func() bool { return n.failure(job) != "" })
	if got := n.failure(job); !strings.Contains(got, cause) || reported() {
		t.Fatalf("%s fails with %q, want %q and no problem yet", job, got, cause)
	}
	time.Sleep(65 * time.Second)
	if !reported() {
		t.Fatalf("%s is not a problem: %+v", job, n.cfg.Runner.List())
	}
}

// wantNoFailure waits until a node lists no failure and reports no problem of a job.
func (n *testNode) wantNoFailure(t *testing.T) {
	t.Helper()
	eventually(t, "no job fails", func() bool { return len(n.cfg.Runner.List())+len(n.cfg.Runner.Problems()) == 0 })
}

// registerVolume adds volume 2 to the registry without waiting for its group.
func (n *testNode) registerVolume(t *testing.T) {
	t.Helper()
	_, err := n.groups.propose0(t.Context(), &registry.CreateVolume{Name: "new", Class: oneCopy, Voters: []cluster.NodeID{n.Self()}})
	succeed(t, err)
}

// TestFailingClusterStepIsReported makes the nodes report a store that cannot be registered.
// The leader of group 0 must report that for as long as it leads and the store is there.
func TestFailingClusterStepIsReported(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T) {
		var broken atomic.Bool
		nodes := votingCluster(t, 3, oneCopy, func(c *Config) {
			stores := c.Stores
			c.Stores = func() []StoreReport {
				if broken.Load() {
					return append(stores(), StoreReport{UUID: "invalid"})
				}
				return stores()
			}
		})
		first := leader0(t, nodes)
		broken.Store(true)
		first.wantLasting(t, "cluster reconciliation", "registering a disk")

		second := nodes[(slices.Index(nodes, first)+1)%len(nodes)]
		zero, err := first.groups.group0()
		succeed(t, err)
		succeed(t, zero.group.TransferLeadershipTo(t.Context(), second.Self()))
		first.wantNoFailure(t)
		second.wantLasting(t, "cluster reconciliation", "registering a disk")
		broken.Store(false)
		second.wantNoFailure(t)
	})
}

// TestFailingVolumeStepIsReported keeps a new volume first from being opened and then from being
// formatted. Each failure must be reported until it ends.
func TestFailingVolumeStepIsReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startCluster(t, 1, oneCopy)[0]
		defer n.OnVolume(func(v *Volume) {
			if v.Info.ID == 2 {
				v.Info.Class.Copies = 0
			}
		})()
		succeed(t, os.WriteFile(n.groupDir(2), nil, 0o600))
		n.registerVolume(t)
		n.wantLasting(t, "opening", "not a directory")
		succeed(t, os.Remove(n.groupDir(2)))
		n.wantLasting(t, "reconciliation", "formatting a volume")

		v, err := n.Volume(2)
		succeed(t, err)
		_, err = propose(t.Context(), v.Group, formatCommand(v.Record()))
		succeed(t, err)
		n.wantNoFailure(t)
	})
}

// TestFailingReserveIsReported keeps a node from measuring its free space for a while.
func TestFailingReserveIsReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var broken atomic.Bool
		n := startCluster(t, 1, oneCopy, func(c *Config) {
			c.ReserveBytes = 64 << 10
			c.DiskUsage = func(string) (size, free uint64, err error) {
				if broken.Load() {
					return 0, 0, errors.New("no statistics")
				}
				return 1 << 40, 1 << 40, nil
			}
		})[0]
		broken.Store(true)
		n.wantLasting(t, "metadata reserve", "no statistics")
		broken.Store(false)
		n.wantNoFailure(t)
	})
}

// TestUnsavedTrustIsReported makes node.json unwritable, and then changes the trust record that
// this file must hold.
func TestUnsavedTrustIsReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := secureFounder(t)
		file := filepath.Join(n.dir, "node.json")
		succeed(t, errors.Join(os.Remove(file), os.Mkdir(file, 0o700)))
		trust := n.keys.trust()
		trust.Version++
		_, err := n.groups.propose0(t.Context(), &registry.SetTrust{Previous: trust.Version - 1, Trust: trust})
		succeed(t, err)
		n.wantLasting(t, "trusted keys", "node.json")
		succeed(t, os.Remove(file))
		n.wantNoFailure(t)
	})
}

// TestFailingHandoffIsReported drains a node whose front-end refuses to hand off its address.
// The report must end when the handoff is no longer wanted, although it never succeeded.
func TestFailingHandoffIsReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := startCluster(t, 2, oneCopy)
		leader := nodes[0]
		attach(t, leader)
		attach(t, nodes[1]).refuse.Store(true)
		i, err := leader.AddAddress(t.Context(), "10.0.0.50/24", "", "n2")
		succeed(t, err)
		eventually(t, "the address is served", func() bool { return leader.identity(t, i.ID).Serving })
		succeed(t, leader.DrainFrontEnd(t.Context(), "n2", true))
		leader.wantLasting(t, "handoff", "busy")
		succeed(t, leader.DrainFrontEnd(t.Context(), "n2", false))
		leader.wantNoFailure(t)
	})
}

// TestOutageIsNoJobProblem stops the only replica of a volume, so that the leader of group 0
// cannot release the clients of that lost node. Health reports the outage, and no job must add to it.
func TestOutageIsNoJobProblem(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T) {
		nodes := pooledCluster(t, "aaab")
		lost := nodes[3]
		_, err := nodes[0].CreateVolumeIn(within(t, time.Minute), "far", oneCopy, "b")
		succeed(t, err)
		_, err = lost.ClaimOwnIdentity(within(t, time.Minute))
		succeed(t, err)
		lost.stop(t)
		nodes = nodes[:3]
		leader := leader0(t, nodes)
		eventually(t, "the release fails", func() bool { return leader.failure("client release") != "" })
		time.Sleep(90 * time.Second)
		for _, n := range nodes {
			if problems := n.cfg.Runner.Problems(); len(problems) > 0 {
				t.Errorf("%s reports %q", n.Self(), problems.Texts())
			}
		}
	})
}

// TestFailureWithoutGroup0IsExpected records a volume's failure for two minutes after group 0 has
// lost its quorum. It must be listed, but must not become a problem.
func TestFailureWithoutGroup0IsExpected(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, oneCopy)
		n := nodes[0]
		nodes[1].stop(t)
		nodes[2].stop(t)
		for range 120 {
			n.record(runner.Task{Name: "step"}, n.health.explainByGroup0(context.DeadlineExceeded))
			time.Sleep(time.Second)
		}
		if problems := n.cfg.Runner.Problems(); len(problems) > 0 || n.failure("step") == "" {
			t.Errorf("got %+v and %q", n.cfg.Runner.List(), problems.Texts())
		}
	})
}
