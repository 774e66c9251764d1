package member

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster/member/internal/timekeeper"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// copyDir returns a copy of a running node's data directory.
func (n *testNode) copyDir(t *testing.T) string {
	time.Sleep(2 * announceEvery) // the node saves its peers' addresses
	synctest.Wait()
	dir := t.TempDir()
	succeed(t, os.CopyFS(dir, os.DirFS(n.dir)))
	return dir
}

// awaitExcluded waits until a node's only problem is that it is not a member, for a reason.
func (n *testNode) awaitExcluded(t *testing.T, reason string) {
	t.Helper()
	eventually(t, "the node says that it is excluded: "+reason, func() bool {
		list := n.Status().Details
		return len(list) == 1 && list.Has(problem.NotMember) && strings.Contains(list[0].Text, reason)
	})
}

// TestCloneNeverReplacesOriginal runs a clone beside its original. It must not get the original's place
// when that stops, and the original must be able to move afterwards.
func TestCloneNeverReplacesOriginal(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		original := nodes[2]
		clone := startNode(t, "n3", original.copyDir(t), loopback.Any())
		clone.awaitExcluded(t, "clone")
		wantRefusal(t, clone.Join(within(t, time.Minute), nodes[0].addr), "clone")
		original.stop(t)
		clone.stop(t)
		clone = startNode(t, "n3", clone.dir, clone.addr)
		time.Sleep(time.Minute)
		if addr, _ := nodes[0].locator.resolve("n3"); addr != original.addr {
			t.Fatalf("n3 is at %s, want %s", addr, original.addr)
		}
		if !nodes[0].Status().Details.Has(problem.NodeCloned) {
			t.Error("the clone is not reported")
		}
		clone.stop(t)
		nodes[2] = startNode(t, "n3", original.dir, loopback.Any())
		awaitRejoined(t, nodes)
		eventually(t, "the clone is forgotten", func() bool { return !nodes[0].Status().Details.Has(problem.NodeCloned) })
	})
}

// TestOldMachineOfMovedNode starts the machine that a node has moved away from. It has the address
// that it knows as its own, so only the members can tell it that it is a clone.
func TestOldMachineOfMovedNode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		dir, addr := nodes[2].copyDir(t), nodes[2].addr
		restartAt(t, nodes[2:])
		awaitRejoined(t, nodes)
		var restarted atomic.Bool
		old := startNode(t, "n3", dir, addr, func(c *Config) { c.Restart = func() { restarted.Store(true) } })
		eventually(t, "the clone asks for its restart", restarted.Load)
		old.stop(t)
		old = startNode(t, "n3", dir, addr)
		old.awaitExcluded(t, "clone")
		if _, err := old.Registry(); err == nil {
			t.Error("the clone has opened group 0")
		}
		awaitRejoined(t, nodes)
	})
}

// TestCloneWithOriginalsAddress starts a clone that gives the original's peer address as its own, as
// it does with an unchanged listen.advertise. It must open no group, and the members must name it.
func TestCloneWithOriginalsAddress(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		original := nodes[2]
		clone := startNode(t, "n3", original.copyDir(t), loopback.Any(), func(c *Config) { c.PeerAddr = original.addr })
		if _, err := clone.Registry(); err == nil {
			t.Fatal("the clone has opened group 0")
		}
		clone.awaitExcluded(t, "clone")
		for _, n := range nodes {
			eventually(t, "the clone is named", func() bool {
				return strings.Contains(strings.Join(n.Status().Problems, "\n"), "a clone of node n3 is running on another machine")
			})
		}
		if original.Excluded() {
			t.Error("the original is excluded")
		}
	})
}

// TestCloneWithOriginalsAddressStartsFirst starts such a clone while the original is stopped. The
// members must tell it what it is when the original has returned.
func TestCloneWithOriginalsAddressStartsFirst(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		dir, addr := nodes[2].copyDir(t), nodes[2].addr
		nodes[2].stop(t)
		eventually(t, "n3 is down", func() bool { return nodes[0].Status().Details.Has(problem.NodeDown) })
		clone := startNode(t, "n3", dir, loopback.Any(), func(c *Config) { c.PeerAddr = addr })
		original := startNode(t, "n3", nodes[2].dir, addr)
		clone.awaitExcluded(t, "clone")
		if original.Excluded() {
			t.Error("the original is excluded")
		}
	})
}

// TestReplacedNodeSaysSo starts a node again after another has taken its name.
func TestReplacedNodeSaysSo(t *testing.T) {
	for _, secure := range []bool{false, true} {
		simulate(t, func(t *testing.T) {
			var n1, old *testNode
			token := ""
			if secure {
				n1, _, old = secureCluster3(t)
				token = n1.token(t, time.Hour)
			} else {
				nodes := votingCluster(t, 3, threeCopies)
				n1, old = nodes[0], nodes[2]
			}
			old.stop(t)
			eventually(t, "n3 is down", func() bool { return n1.Status().Details.Has(problem.NodeDown) })
			successor := startNode(t, "n3", t.TempDir(), loopback.Any())
			succeed(t, successor.Replace(within(t, time.Minute), n1.addr, token))
			startNode(t, "n3", old.dir, old.addr).awaitExcluded(t, "removed or replaced")
			if successor.Status().Details.Has(problem.NotMember) {
				t.Errorf("the successor reports %q", successor.Status().Problems)
			}
		})
	}
}

// TestNewMemberIsNotTakenForRemoved leaves a new member of a secure cluster alone with a node that
// has missed its join and refuses its key. That is a lost quorum.
func TestNewMemberIsNotTakenForRemoved(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n1, n2, n3 := secureCluster3(t)
		n3.stop(t)
		n4 := n1.enrollNew(t, "n4")
		n1.stop(t)
		n2.stop(t)
		startNode(t, "n3", n3.dir, n3.addr)
		time.Sleep(30 * time.Second)
		if list := n4.Status().Details; list.Has(problem.NotMember) || !list.Has(problem.NoLeader) {
			t.Errorf("got %q, want a lost quorum", list.Texts())
		}
	})
}

// TestUnreachableNodeIsRefused joins and replaces with an address at which nothing or another node
// answers. Each attempt must fail, and leave the members as they were.
func TestUnreachableNodeIsRefused(t *testing.T) {
	for _, secure := range []bool{false, true} {
		simulate(t, func(t *testing.T) {
			var n1, n3 *testNode
			token := ""
			if secure {
				n1, _, n3 = secureCluster3(t)
				token = n1.token(t, time.Hour)
			} else {
				nodes := votingCluster(t, 3, threeCopies)
				n1, n3 = nodes[0], nodes[2]
			}
			n3.stop(t)
			eventually(t, "n3 is down", func() bool { return n1.Status().Details.Has(problem.NodeDown) })
			r, _ := n1.Registry()
			members := r.MembersDigest()
			for addr, want := range map[string]string{n3.addr: "cannot reach", n1.addr: "node n1 answers there"} {
				advertise := func(c *Config) { c.PeerAddr = addr }
				through, _ := n1.locator.resolve("n2")
				joiner := startNode(t, "n4", t.TempDir(), loopback.Any(), advertise)
				if secure {
					wantRefusal(t, joiner.Security().Join(within(t, time.Minute), through, token), want)
				} else {
					wantRefusal(t, joiner.Join(within(t, time.Minute), through), want)
				}
				successor := startNode(t, "n3", t.TempDir(), loopback.Any(), advertise)
				wantRefusal(t, successor.Replace(within(t, time.Minute), through, token), want)
			}
			if r.MembersDigest() != members {
				t.Errorf("the members have changed to %+v", r.Nodes())
			}
		})
	}
}

// TestLoopbackClusterRefusesOtherMachines joins a node with an address on a network to a founder on loopback.
func TestLoopbackClusterRefusesOtherMachines(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n1 := startCluster(t, 1, oneCopy)[0]
		joiner := startNode(t, "n2", t.TempDir(), loopback.Any(), func(c *Config) { c.PeerAddr = "198.51.100.7:7420" })
		wantRefusal(t, joiner.Join(within(t, time.Minute), n1.addr), "n1 has the loopback address")
	})
}

// TestGoldenTimeAndClone checks the calls that compare clocks and announce a clone, and the marker of a clone.
func TestGoldenTimeAndClone(t *testing.T) {
	const golden = "../../testdata/golden/v7"
	calls, err := os.ReadFile(filepath.Join(golden, "time-and-clone-calls.jsonl"))
	succeed(t, err)
	lines := bytes.Split(calls, []byte("\n"))
	checkGoldenCall(t, lines[0], request{Time: true})
	checkGoldenCall(t, lines[1], reply{Time: timekeeper.Reading{Node: "n1", Machine: 3, Now: 2, Confirmed: 1}})
	clone := &location{Cluster: "c", Node: "n1", Incarnation: "a", Process: "p", Addr: "10.0.0.4:7420"}
	checkGoldenCall(t, lines[2], request{Locate: &locateRequest{Clone: clone}})
	marked := &locator{env: &env{cfg: Config{Dir: golden}}}
	succeed(t, marked.detectClone())
	if marked.checkNotClone() == nil {
		t.Error("the marker of a clone is not recognized")
	}
}
