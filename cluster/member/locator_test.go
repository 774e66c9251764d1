package member

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/tools/loopback"
)

// restartAt stops the nodes and starts them at the given addresses, or at new ones.
func restartAt(t *testing.T, nodes []*testNode, addrs ...string) {
	t.Helper()
	var names []cluster.NodeID
	for _, n := range nodes {
		names, addrs = append(names, n.Self()), append(addrs, loopback.Any())
		n.stop(t)
	}
	for i, n := range nodes {
		nodes[i] = startNode(t, names[i], n.dir, addrs[i])
	}
}

func awaitRejoined(t *testing.T, nodes []*testNode) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, string(n.Self())+" has recorded every address", func() bool {
			r, err := n.Registry()
			if err != nil {
				return false
			}
			for _, other := range nodes {
				if record, _ := r.Node(other.Self()); record.PeerAddr != other.addr {
					return false
				}
			}
			return true
		})
		if err := n.Ready(within(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPeerAddressChanges(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		t.Log("one node")
		restartAt(t, nodes[2:])
		awaitRejoined(t, nodes)
		t.Log("a majority")
		restartAt(t, nodes[:2])
		awaitRejoined(t, nodes)
		t.Log("the nodes take each other's addresses")
		restartAt(t, nodes, nodes[1].addr, nodes[2].addr, nodes[0].addr)
		awaitRejoined(t, nodes)

		r, _ := nodes[0].Registry()
		for want, change := range map[cluster.Errno]func(*location){
			cluster.EEXIST: func(l *location) { l.Process = "a copy of the running node" },
			cluster.ESTALE: func(l *location) { l.Incarnation = newUUID() },
			cluster.EINVAL: func(l *location) { l.Addr = "" },
		} {
			from := nodes[1].locator.self()
			from.Addr = loopback.Any()
			change(from)
			err := nodes[0].locator.accept(within(t, time.Minute), r, from)
			if addr, _ := nodes[0].locator.resolve("n2"); !errors.Is(err, want) || addr != nodes[1].addr {
				t.Errorf("got %v and address %s, want %v and %s", err, addr, want, nodes[1].addr)
			}
		}
	})
}

// A crash loses the unflushed state of group 0, which only a quorum can replay.
func TestRenumberAfterCrash(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		for _, n := range nodes {
			eventually(t, "the addresses are saved", func() bool { return len(n.locator.saved()) == 3 })
		}
		synctest.Wait()
		for _, n := range nodes {
			n.dir = t.TempDir()
			if err := os.CopyFS(n.dir, os.DirFS(n.cfg.Dir)); err != nil {
				t.Fatal(err)
			}
			// The state is empty if the crash comes before its first flush.
			state := filepath.Join(n.dir, "groups", "0", "state")
			succeed(t, os.RemoveAll(state))
			empty, err := fsm.Open(fsm.Options{Dir: state, Core: registry.New()})
			succeed(t, err)
			succeed(t, empty.Close())
		}
		restartAt(t, nodes)
		if r, err := nodes[1].Registry(); err != nil || len(r.Nodes()) > 0 {
			t.Fatalf("the state of group 0 survived the crash (%v)", err)
		}
		for _, n := range nodes[1:] {
			if err := n.Join(within(t, time.Minute), nodes[0].addr); err != nil {
				t.Fatal(err)
			}
		}
		awaitRejoined(t, nodes)
	})
}

// With five nodes, the first join gives no quorum, and must survive a restart.
func TestRenumberCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 5, threeCopies)
		restartAt(t, nodes)
		for i := 1; i < len(nodes); i++ {
			if err := nodes[i].Join(within(t, time.Minute), nodes[0].addr); err != nil {
				t.Fatal(err)
			}
			if i == 1 {
				restartAt(t, nodes[:2], nodes[0].addr, nodes[1].addr)
			}
		}
		awaitRejoined(t, nodes)
	})
}
