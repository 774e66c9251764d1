package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
		nodes := votingCluster(t, 3, threeCopies, atLevel(cluster.Level2))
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

		_, err := leader.Exports().Commit(ctx, &exports.Table{Version: 1})
		fails(t, "before the upgrade", err, "upgrade finish")
		if _, err := leader.Upgrade().Finish(ctx); err != nil {
			t.Fatal(err)
		}
		if table, err := follower.Exports().Latest(ctx); err != nil || !table.IsOpen() {
			t.Fatalf("after the upgrade: got %v, %v; want the open export", table, err)
		}
		commit(1)
		commit(1) // as after a lost reply
		if _, err := follower.Exports().Commit(ctx, &exports.Table{Version: 1, Exports: exports.Open().Exports}); !errors.Is(err, cluster.ECONFLICT) {
			t.Errorf("concurrent change: got %v, want ECONFLICT", err)
		}
		_, err = leader.Exports().Commit(ctx, &exports.Table{Version: 2, Exports: []exports.Export{{Path: strings.Repeat("x", registry.MaxExportBytes)}}})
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

// TestNewExportOptionsNeedLevel8 sets options that release 0.4 cannot parse, in the table and in an attachment.
// They must be refused until the upgrade is finished, because such a node would stop serving.
func TestNewExportOptionsNeedLevel8(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies, atLevel(cluster.Level7))
		ctx, leader := t.Context(), leader0(t, nodes)
		table := exports.Open()
		table.Version = 1
		for _, option := range []string{"self_service", "no_self_service", "audit=none", "total_ops=5"} {
			rule, err := exports.ParseRule("192.0.2.1(" + option + ")")
			if err != nil {
				t.Fatal(err)
			}
			table.Exports[0].Rules = append(table.Exports[0].Rules[:1], rule)
			_, err = leader.Exports().Commit(ctx, table)
			fails(t, "a table with "+option, err, "upgrade finish")
			err = leader.Exports().Attach(ctx, &registry.Attach{Nodes: []registry.AttachedNode{{Rule: rule.String()}}})
			fails(t, "an attachment with "+option, err, "upgrade finish")
		}
		if _, err := leader.Upgrade().Finish(ctx); err != nil {
			t.Fatal(err)
		}
		if _, err := leader.Exports().Commit(ctx, table); err != nil {
			t.Errorf("after the upgrade: %v", err)
		}
	})
}

// TestLevel9OptionAndOrder checks that silly_rename and a new volume's single order of names are used only
// once no node of release 0.5 can be in the cluster.
func TestLevel9OptionAndOrder(t *testing.T) {
	for level, want := range map[cluster.Level]bool{cluster.Level8: false, cluster.Level9: true} {
		t.Run(fmt.Sprint(level), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				leader := leader0(t, votingCluster(t, 3, threeCopies, atLevel(level)))
				rule, err := exports.ParseRule("*(silly_rename)")
				succeed(t, err)
				if err := leader.Exports().checkOptions(rule); (err == nil) != want {
					t.Errorf("the check of silly_rename returns %v", err)
				}
				main := leader.open(t, 1)
				eventually(t, "the volume is formatted", func() bool { return main.View().Formatted() })
				if got := main.View().OneOrder(); got != want {
					t.Errorf("OneOrder is %v, want %v", got, want)
				}
			})
		})
	}
}
