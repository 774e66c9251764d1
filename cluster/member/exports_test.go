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
