package member

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/tools/loopback"
)

// TestHeardOfRecovery: who was away when the cluster was recovered ends. Who was
// up all the time goes on, and says what happened.
func TestHeardOfRecovery(t *testing.T) {
	for _, x := range []struct {
		what string
		at   time.Duration // of the recovery, after the node's start
		ends bool
	}{{"away", -time.Minute, true}, {"up", time.Minute, false}} {
		t.Run(x.what, simulated(func(t *testing.T) {
			n := startNode(t, "n1", t.TempDir(), loopback.Any())
			if err := n.Init(within(t, 20*time.Second), "test", cluster.Class{Copies: 1}); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				n.recovery.onRecovered(peer.Recovered{Node: "n2", Addr: "10.0.0.2:7420", At: time.Now().Add(x.at)})
			}
			ends := false
			select {
			case <-n.LeftOut():
				ends = true
			default:
			}
			if ends != x.ends {
				t.Errorf("it ends: %v", ends)
			}
			if p := fmt.Sprint(n.Status().Problems); !strings.Contains(p, "join 10.0.0.2:7420") {
				t.Errorf("problems: %s", p)
			}
		}))
	}
}

// TestRemovedNodeJoinsAgain: a removed node is refused with its data folder, and
// with a new one it may have its name again, once no group counts the old one.
func TestRemovedNodeJoinsAgain(t *testing.T) { simulate(t, testRemovedNodeJoinsAgain) }

func testRemovedNodeJoinsAgain(t *testing.T) {
	nodes := startCluster(t, 4, threeCopies)
	eventually(t, "three vote", func() bool { return voters(nodes[0]) == 3 })
	if err := nodes[1].membership.checkRemoved(within(t, 20*time.Second), "n4"); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("a member is none: %v", err)
	}
	addr := nodes[3].addr
	nodes[3].stop(t)
	if err := nodes[0].RemoveNode(within(t, 20*time.Second), "n4"); err != nil {
		t.Fatal(err)
	}
	err := nodes[0].membership.admit(within(t, 20*time.Second), heartbeat{Node: "n4", Incarnation: incarnation(t, nodes[3].dir), PeerAddr: addr, Roles: 7})
	if !errors.Is(err, cluster.EPERM) && !errors.Is(err, cluster.EAGAIN) { // another leads
		t.Errorf("with its data folder: %v", err)
	}
	again := startNode(t, "n4", t.TempDir(), addr)
	eventually(t, "it may join", func() bool {
		err := again.Join(within(t, 20*time.Second), nodes[0].addr)
		if err != nil && !strings.Contains(err.Error(), "still lists the removed node") {
			t.Fatal(err)
		}
		return err == nil
	})
	if r, err := nodes[0].RegistryAt(within(t, 20*time.Second)); err != nil {
		t.Error(err)
	} else if n, ok := r.Node("n4"); !ok || n.State != 0 {
		t.Errorf("n4 is %+v", n)
	}
}

func voters(n *testNode) (count int) {
	for _, m := range n.Status().Groups[0].Members {
		if m.Voter {
			count++
		}
	}
	return count
}

func incarnation(t *testing.T, dir string) string {
	t.Helper()
	if _, err := os.Stat(filepath.Join(dir, "node.json")); err != nil {
		t.Fatal(err)
	}
	id, err := loadIdentity(dir, "n4")
	if err != nil {
		t.Fatal(err)
	}
	return id.Incarnation
}
