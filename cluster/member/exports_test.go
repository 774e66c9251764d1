package member

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/exports"
)

func TestExportsApplyOnEveryNode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies)
		ctx, leader := t.Context(), leader0(t, nodes)
		follower := nodes[slices.IndexFunc(nodes, func(n *testNode) bool { return n != leader })]
		commit := func(version uint64, wantUnconfirmed ...cluster.NodeID) {
			t.Helper()
			got, err := leader.Exports().Commit(ctx, &exports.Table{Version: version})
			if err != nil || !slices.Equal(got, wantUnconfirmed) {
				t.Fatalf("version %d: got %v, %v; want %v unconfirmed", version, got, err, wantUnconfirmed)
			}
			for _, n := range nodes {
				if n.Valid() && n.Exports().Table().Version != version {
					t.Errorf("%s serves by version %d, want %d", n.Self(), n.Exports().Table().Version, version)
				}
			}
		}

		if table, err := follower.Exports().Latest(ctx); err != nil || !table.IsOpen() {
			t.Fatalf("a new cluster: got %v, %v; want the open export", table, err)
		}
		commit(1)
		commit(1) // as after a lost reply
		if _, err := follower.Exports().Commit(ctx, &exports.Table{Version: 1, Exports: exports.Open().Exports}); !errors.Is(err, cluster.ECONFLICT) {
			t.Errorf("concurrent change: got %v, want ECONFLICT", err)
		}
		_, err := leader.Exports().Commit(ctx, &exports.Table{Version: 2, Exports: []exports.Export{{Path: strings.Repeat("x", registry.MaxExportBytes)}}})
		fails(t, "a large table", err, "the limit is")
		_, err = leader.Exports().Commit(ctx, &exports.Table{Version: 2, Exports: []exports.Export{{Rules: []exports.Rule{{}}}}})
		fails(t, "a rule that would not load", err, "missing client")

		// The follower keeps its lease but receives no request to confirm.
		serve := follower.serve
		follower.endpoint.Handle(peer.ServiceMember, func(ctx context.Context, req *peer.Request) (peer.Reply, error) {
			var q request
			if json.Unmarshal(req.Body, &q) == nil && q.Exports != nil {
				return peer.Reply{}, cluster.EAGAIN
			}
			return serve(ctx, req)
		})
		commit(2, follower.Self())

		eventually(t, "the follower has its lease", follower.Valid)
		follower.cut(t)
		commit(3, follower.Self())

		id := follower.Self()
		follower.stop(t)
		follower = startNode(t, id, follower.dir, follower.addr)
		eventually(t, "the follower serves again", follower.Valid)
		if got := follower.Exports().Table(); got.Version != 3 || got.IsOpen() {
			t.Errorf("after a restart: got %+v, want the empty version 3", got)
		}
	})
}

func TestNewVolumeHasOneOrder(t *testing.T) {
	simulate(t, func(t *testing.T) {
		if main := startCluster(t, 1, oneCopy)[0].open(t, 1); !main.View().OneOrder() {
			t.Error("the volume keeps an order of names in each directory")
		}
	})
}

// TestUpgradeWritesOutInheritedRules places a volume that has an export of its own at level 10.
func TestUpgradeWritesOutInheritedRules(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, ctx := votingCluster(t, 1, oneCopy, atLevel(cluster.Level10))[0], t.Context()
		inner, err := n.CreateVolume(ctx, "inner", oneCopy)
		succeed(t, err)
		body, err := n.groups.propose0(ctx, &registry.AddJunction{Parent: 1, Target: inner.ID, Path: "/j", Dirs: []registry.JunctionDir{{Ino: 5}}})
		succeed(t, err)
		j, _ := registry.DecodeJunction(body)
		succeed(t, n.Junctions().advance(ctx, &j, registry.JunctionActive))
		list, err := parseExports([]registry.Export{
			{Path: "/inner", Volume: inner.ID, Ino: cluster.RootIno, Gen: 1, Rules: []string{"192.0.2.0/25(ro)"}},
			{Path: "/main", Volume: 1, Ino: cluster.RootIno, Gen: 1, Rules: []string{"192.0.2.1(rw)", "192.0.2.0/24(rw)", "admin(rw)"}},
		})
		succeed(t, err)
		_, err = n.Exports().Commit(ctx, &exports.Table{Version: 1, Exports: list})
		succeed(t, err)
		if n.Exports().Table().Restricted()[inner.ID] {
			t.Error("the volume has stopped inheriting before the upgrade is finished")
		}

		const added = "admin(rw,fallback) 192.0.2.0/24(rw,fallback)"
		s, err := n.Upgrade().Finish(ctx)
		if err != nil || len(s.Notices) != 1 || !strings.HasSuffix(s.Notices[0], ": "+added) {
			t.Errorf("got the notices %q, %v; want the rules %s", s.Notices, err, added)
		}
		table, err := n.Exports().Latest(ctx)
		succeed(t, err)
		e, _ := table.Find("/inner")
		if got := strings.Join(exports.Texts(e.Rules), " "); got != "192.0.2.0/25(ro) "+added || !table.Restricted()[inner.ID] {
			t.Errorf("got the rules %s, and the restricted volumes %v", got, table.Restricted())
		}
	})
}

// TestFallbackWaitsForTheUpgrade stores a rule that the previous release cannot parse.
func TestFallbackWaitsForTheUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, ctx := votingCluster(t, 1, oneCopy, atLevel(cluster.Level10))[0], t.Context()
		list, err := parseExports([]registry.Export{{Path: "/main", Volume: 1, Ino: cluster.RootIno, Gen: 1, Rules: []string{"192.0.2.1(rw,fallback)"}}})
		succeed(t, err)
		table := &exports.Table{Version: 1, Exports: list}
		if _, err := n.Exports().Commit(ctx, table); !errors.Is(err, cluster.EINVAL) {
			t.Fatalf("at level 10: got %v, want EINVAL", err)
		}
		_, err = n.Upgrade().Finish(ctx)
		succeed(t, err)
		_, err = n.Exports().Commit(ctx, table)
		succeed(t, err)
	})
}
