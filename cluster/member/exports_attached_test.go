package member

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// TestAttachmentsApplyOnEveryNode checks that no node serves by an attachment once its removal has
// been propagated, even if the node was cut off, and that a restarted node has the current ones.
func TestAttachmentsApplyOnEveryNode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		ctx, leader := t.Context(), leader0(t, nodes)
		follower := nodes[slices.IndexFunc(nodes, func(n *testNode) bool { return n != leader })]
		a := registry.AttachedNode{Name: "a", Address: netip.MustParseAddr("192.0.2.1"), Rule: "192.0.2.1(rw)"}
		b := registry.AttachedNode{Name: "b", Address: netip.MustParseAddr("192.0.2.2"), Rule: "192.0.2.2(rw)"}
		attach := &registry.Attach{
			Path: "/main/claims/c/data", Volume: 1, Ino: 7, Nodes: []registry.AttachedNode{a, b},
			Limits: registry.AttachmentLimits{Claim: 2, Address: 2, Root: 2, Total: 2},
		}
		admits := func(n *testNode, node registry.AttachedNode) bool {
			list, _ := n.Exports().Attachments().At(node.Address)
			return len(list) > 0
		}
		propagate := func(err error, wantA bool) {
			t.Helper()
			if err == nil {
				_, err = leader.Exports().Propagate(ctx)
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range nodes {
				if n.Valid() && (admits(n, a) != wantA || !admits(n, b)) {
					t.Errorf("%s admits a: %t, want %t; b: %t", n.Self(), admits(n, a), wantA, admits(n, b))
				}
			}
		}
		fails(t, "a rule that would not load", leader.Exports().Attach(ctx, &registry.Attach{Nodes: []registry.AttachedNode{{}}}), "missing client")
		propagate(leader.Exports().Attach(ctx, attach), true)
		eventually(t, "the follower has its lease", follower.Valid)
		follower.cut(t)
		propagate(leader.Exports().Detach(ctx, &registry.Detach{Path: attach.Path, Nodes: []registry.AttachedNode{a}}), false)

		id := follower.Self()
		follower.stop(t)
		follower = startNode(t, id, follower.dir, follower.addr)
		eventually(t, "the follower serves again", follower.Valid)
		if admits(follower, a) || !admits(follower, b) {
			t.Errorf("after a restart, it admits a: %t, and b: %t", admits(follower, a), admits(follower, b))
		}
	})
}
