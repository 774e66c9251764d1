package member

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

func TestFenceIsDeferred(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ctx := within(t, 5*time.Minute)
		n1, n2 := startNode(t, "n1", t.TempDir(), loopback.Any()), startNode(t, "n2", t.TempDir(), loopback.Any())
		succeed(t, n1.Init(ctx, "c", cluster.Class{Copies: 1}))
		succeed(t, n2.Join(ctx, n1.addr))
		_, err := n1.groups.propose0(ctx, &registry.CreateVolume{Name: "other", Class: cluster.Class{Copies: 1}, Voters: []cluster.NodeID{"n2"}})
		succeed(t, err)
		succeed(t, n1.lifecycle.waitVolume(ctx, 2, time.Time{}))
		for _, v := range n1.Volumes() {
			_, err := propose(ctx, v.Group, &fsm.OpenWriter{Node: "n1", Nonce: 7})
			succeed(t, err)
		}
		fenced := func(v *Volume) bool { w, _ := v.Machine.Writer(1); return w.Fenced }

		n2.stop(t)
		_, err = n1.ClaimOwnIdentity(ctx)
		succeed(t, err)
		if !fenced(n1.Volumes()[0]) || !statusSays(n1, "clients of volume other wait") {
			t.Fatalf("main must be fenced and the other volume reported: %q", n1.Status().Problems)
		}

		// The fence outlives the process, and binds a takeover with nothing to fence.
		n1.stop(t)
		n1 = startNode(t, "n1", n1.dir, n1.addr)
		succeed(t, n1.Ready(ctx))
		succeed(t, n1.failover.fenceNodes(ctx))
		_, err = n1.Volumes()[0].Gated().ReadIndex(ctx)
		succeed(t, err)
		v := n1.Volumes()[1]
		var wg sync.WaitGroup
		for name, use := range map[string]func(context.Context) (uint64, error){
			"read": v.Gated().ReadIndex, "leased read": v.Gated().LeasedReads().ReadIndex,
			"command": func(ctx context.Context) (uint64, error) {
				body := &fsm.DropSessions{}
				index, _, err := v.Gated().Propose(ctx, fsm.AppendCommand(nil, fsm.Envelope{Kind: body.Kind()}, body))
				return index, err
			},
		} {
			wg.Go(func() {
				index, err := use(ctx)
				if err != nil || v.Group.WaitApplied(ctx, index) != nil || !fenced(v) {
					t.Errorf("a %s ended before the old writer was fenced: %v", name, err)
				}
			})
		}
		startNode(t, "n2", n2.dir, n2.addr)
		wg.Wait()
	})
}

func TestFenceIsNotDeferredForHealthyVolume(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		ctx := within(t, time.Hour)
		n1 := startNode(t, "n1", t.TempDir(), loopback.Any())
		n2 := startNode(t, "n2", t.TempDir(), loopback.Any())
		succeed(t, n1.Init(ctx, "c", cluster.Class{Copies: 1}))
		succeed(t, n2.Join(ctx, n1.addr))
		for i, voter := range append(slices.Repeat([]cluster.NodeID{"n2"}, maxParallel), "n1") {
			_, err := n1.groups.propose0(ctx, &registry.CreateVolume{Name: fmt.Sprint("v", i), Class: cluster.Class{Copies: 1}, Voters: []cluster.NodeID{voter}})
			succeed(t, err)
		}
		const healthy = maxParallel + 2
		succeed(t, n1.lifecycle.waitVolume(ctx, healthy, time.Time{}))
		v := n1.Volumes()[healthy-1]
		_, err := propose(ctx, v.Group, &fsm.OpenWriter{Node: "n2", Nonce: 7})
		succeed(t, err)
		n2.stop(t)
		succeed(t, n1.failover.fenceNodes(ctx, "n2"))
		if w, _ := v.Machine.Writer(1); !w.Fenced || n1.gate.pending(healthy) != nil || n1.gate.pending(healthy-1) == nil {
			t.Errorf("got writer %+v and %q, want only the volumes of n2 deferred", w, n1.Status().Problems)
		}
	})
}
