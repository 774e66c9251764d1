package member

import (
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/tools/loopback"
)

// A removal on another node commits between the check and the commit of this one.
func TestOverlappingRemovalIsCheckedAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, ctx := votingCluster(t, 3, threeCopies), within(t, time.Hour)
		unsafe := errors.New("the last copy")
		err := nodes[0].RemoveNodeIf(ctx, "n3", func() error {
			r, err := nodes[0].Registry()
			succeed(t, err)
			if s, _ := r.Store(2); s.State == registry.StoreRemoved {
				return unsafe
			}
			return nodes[1].RemoveStoreIf(ctx, 2, func() error { return nil })
		})
		if !errors.Is(err, unsafe) {
			t.Errorf("got %v, want the result of a second check", err)
		}
	})
}

func TestReplaceTakesTheNameOfADeadNodeOnly(t *testing.T) {
	for _, kind := range []string{"open", "secure"} {
		t.Run(kind, simulated(func(t *testing.T) {
			ctx, token := within(t, time.Hour), ""
			var nodes []*testNode
			if kind == "open" {
				nodes = votingCluster(t, 3, threeCopies)
			} else {
				first := startNode(t, "n1", t.TempDir(), loopback.Any())
				succeed(t, first.Security().Init(ctx, "test", cluster.Class{Copies: 3}))
				nodes = []*testNode{first, first.enrollNew(t, "n2"), first.enrollNew(t, "n3")}
				token = first.token(t, time.Hour)
			}
			allVote := func() bool { return len(currentVoters(t, nodes[0], 0)) == 3 && len(currentVoters(t, nodes[0], 1)) == 3 }
			eventually(t, "three voters", allVote)
			stranger := startNode(t, "n4", t.TempDir(), loopback.Any())
			fails(t, "an unknown name", stranger.Replace(ctx, nodes[1].addr, token), "no node")
			twin := startNode(t, "n3", t.TempDir(), loopback.Any())
			fails(t, "a running node", twin.Replace(ctx, nodes[1].addr, token), "still up")

			nodes[2].stop(t)
			old := func() registry.Node {
				r, err := nodes[0].RegistryAt(ctx)
				succeed(t, err)
				n, _ := r.Node("n3")
				return n
			}
			eventually(t, "n3 is down", func() bool { return old().State == registry.NodeDown })
			nodes[2] = startNode(t, "n3", t.TempDir(), nodes[2].addr)
			if kind == "secure" {
				revoked := token
				var err error
				token, _, err = nodes[0].Security().Token(ctx, time.Hour, true)
				succeed(t, err)
				for _, bad := range []string{"", revoked} {
					if err := nodes[2].Replace(ctx, nodes[1].addr, bad); err == nil || old().State != registry.NodeDown {
						t.Fatalf("without a valid token: got %v, and n3 is %v", err, old().State)
					}
				}
			}
			succeed(t, nodes[2].Replace(ctx, nodes[1].addr, token))
			eventually(t, "three voters again", allVote)
			// A repetition must work even if the node has a store that was removed.
			succeed(t, nodes[0].RemoveStoreIf(ctx, 3, func() error { return nil }))
			if kind == "secure" {
				token = nodes[0].token(t, time.Hour)
			}
			succeed(t, nodes[2].Replace(ctx, nodes[1].addr, token))
			wantEqualReplicas(t, nodes, 1)
		}))
	}
}
