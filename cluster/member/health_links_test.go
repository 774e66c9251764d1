package member

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member/internal/links"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func (n *testNode) ip() netip.Addr { return netip.MustParseAddrPort(n.addr).Addr() }

// allHave reports whether every node has a problem of a kind.
func allHave(nodes []*testNode, kind problem.Kind) bool {
	return !slices.ContainsFunc(nodes, func(n *testNode) bool { return !n.Status().Details.Has(kind) })
}

func allWell(nodes []*testNode) bool {
	return !slices.ContainsFunc(nodes, func(n *testNode) bool { return len(n.Status().Problems) > 0 })
}

// TestIdleLinkLosesLargePackets drops large packets between two followers of an idle cluster. The
// periodic probes must find that, and the report must end with the fault.
func TestIdleLinkLosesLargePackets(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		nodes, lan := lanCluster(t)
		lan.SetLink(nodes[1].ip(), nodes[2].ip(), memnet.LoseLarge)
		time.Sleep(2*idleWidthEvery + 5*time.Second)
		if !allHave(nodes, problem.LinkNarrow) {
			t.Errorf("n1 reports %q", nodes[0].Status().Problems)
		}
		lan.SetLink(nodes[1].ip(), nodes[2].ip(), memnet.Working)
		time.Sleep(5 * time.Second)
		if !allWell(nodes) {
			t.Errorf("after the repair, n1 reports %q", nodes[0].Status().Problems)
		}
	})
}

// TestRelayedReportOfNarrowLink tells n3 through n1 that n2 has found their link narrow. No work
// stalls on the link, so only that report can make n3 probe it before its turn.
func TestRelayedReportOfNarrowLink(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, lan := lanCluster(t)
		time.Sleep(10 * time.Second)
		lan.SetLink(nodes[1].ip(), nodes[2].ip(), memnet.LoseLarge)
		report := nodes[1].links.message("n1").Own
		report.Unreachable = []cluster.NodeID{"n3"}
		report.Narrow = report.Unreachable
		nodes[2].links.receive(&links.Message{Own: nodes[0].links.message("n3").Own, Relayed: []links.Report{report}})
		time.Sleep(4 * time.Second)
		if !nodes[2].LinkBroken("n2") {
			t.Error("n3 still uses its link to n2")
		}
	})
}

// TestSilentNodeIsNotCalledRunning cuts off a node as a crash does. While its last report is still
// current, the others must not say that it is running.
func TestSilentNodeIsNotCalledRunning(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, lan := lanCluster(t)
		rest, gone := nodes[:2], nodes[2]
		for _, n := range rest {
			lan.SetLink(n.ip(), gone.ip(), memnet.Drop)
			lan.SetLink(gone.ip(), n.ip(), memnet.Drop)
		}
		for range 60 {
			time.Sleep(100 * time.Millisecond)
			for _, n := range rest {
				if s := n.Status(); s.Details.Has(problem.LinkBroken) {
					t.Fatalf("%s reports %q", s.Self, s.Problems)
				}
			}
		}
		if !allHave(rest, problem.NodeDown) {
			t.Errorf("n1 reports %q", rest[0].Status().Problems)
		}
	})
}

// TestFlappingLinkIsReported breaks a link three times. Every node must warn while the link works,
// and stop a minute later.
func TestFlappingLinkIsReported(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		nodes, lan := lanCluster(t)
		for range 3 {
			time.Sleep(6 * time.Second)
			lan.SetLink(nodes[1].ip(), nodes[2].ip(), memnet.Drop)
			time.Sleep(3 * time.Second)
			lan.SetLink(nodes[1].ip(), nodes[2].ip(), memnet.Working)
		}
		time.Sleep(10 * time.Second)
		if !allHave(nodes, problem.LinkFlapping) || nodes[0].Status().Details.Has(problem.LinkBroken) {
			t.Errorf("n1 reports %q", nodes[0].Status().Problems)
		}
		time.Sleep(time.Minute)
		if !allWell(nodes) {
			t.Errorf("a minute later, n1 reports %q", nodes[0].Status().Problems)
		}
	})
}

// TestStalledGroupIsReported hangs the logs of both followers of an idle cluster. A probe must make
// every node report a group that has a leader and completes no commit.
func TestStalledGroupIsReported(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		var hangs atomic.Bool
		defer hangs.Store(false)
		nodes, _ := lanCluster(t, func(c *Config) {
			c.DiskTimeout, c.ProbeDisk = time.Hour, func(int) error { return nil }
			c.WriteFault = func() error {
				for hangs.Load() && c.Self != "n1" {
					time.Sleep(time.Second)
				}
				return nil
			}
		})
		time.Sleep(4 * time.Minute)
		hangs.Store(true)
		for end := time.Now().Add(3 * time.Minute); !allHave(nodes, problem.GroupStalled); time.Sleep(time.Second) {
			if time.Now().After(end) {
				t.Fatalf("n1 reports %q", nodes[0].Status().Problems)
			}
		}
		hangs.Store(false)
		eventually(t, "all is well again", func() bool { return allWell(nodes) })
	})
}
