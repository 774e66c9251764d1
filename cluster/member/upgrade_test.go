package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/tools/loopback"
)

// wantLevel checks the level in use, and whether the previous release would accept node.json.
func wantLevel(t *testing.T, level cluster.Level, rollback bool, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		id, err := loadIdentity(n.dir, n.Self())
		if err != nil || n.Level() != level || (id.required() <= cluster.OldestLevel) != rollback {
			t.Fatalf("%s: got level %d, required %d, %v; want level %d, rollback %v", n.Self(), n.Level(), id.required(), err, level, rollback)
		}
	}
}

// interceptLevels lets hook answer a node's level requests like the previous release, or with an error.
func interceptLevels(n *testNode, hook func(levelRequest) (handled bool, err error)) {
	serve := n.serve
	n.endpoint.Handle(peer.ServiceMember, func(ctx context.Context, req *peer.Request) (peer.Reply, error) {
		var q request
		if json.Unmarshal(req.Body, &q) == nil && q.Levels != nil {
			if handled, err := hook(*q.Levels); handled {
				old := NodeLevel{Node: q.Levels.Node, Level: cluster.OldestLevel, Supported: cluster.OldestLevel, Required: cluster.OldestLevel}
				body, _ := json.Marshal(reply{Levels: old})
				return peer.Reply{Body: [][]byte{body}}, err
			}
		}
		return serve(ctx, req)
	})
}

func TestUpgradeFinish(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, threeCopies, atLevel(cluster.OldestLevel))
		ctx, u := within(t, time.Hour), nodes[1].Upgrade()

		nodes[2].stop(t)
		_, err := u.Finish(ctx)
		fails(t, "a node is down", err, "node n3 is unavailable")
		nodes[2] = startNode(t, "n3", nodes[2].dir, nodes[2].addr)
		eventually(t, "n3 answers", func() bool { s, _ := u.Status(ctx); return len(s.Blockers) == 0 })
		interceptLevels(nodes[2], func(levelRequest) (bool, error) { return true, nil })
		_, err = u.Finish(ctx)
		fails(t, "a node is old", err, "node n3 supports only feature level 11")
		wantLevel(t, cluster.OldestLevel, true, nodes...)

		interceptLevels(nodes[2], func(q levelRequest) (bool, error) { return q.Require != 0, cluster.ENOSPC })
		_, err = u.Finish(ctx)
		fails(t, "a node cannot write", err, "upgrade interrupted")
		wantLevel(t, cluster.OldestLevel, false, nodes[:2]...)
		if s, err := u.Status(ctx); err != nil || !s.Finishing || s.Level != cluster.OldestLevel {
			t.Fatalf("got %+v, %v; want finishing at level 11", s, err)
		}
		late := startNode(t, "n4", t.TempDir(), loopback.Any())
		if err := late.Join(ctx, nodes[0].addr); err != nil {
			t.Fatal(err)
		}
		wantLevel(t, cluster.OldestLevel, false, late)

		interceptLevels(nodes[2], func(q levelRequest) (bool, error) { return q.Sync, cluster.EAGAIN })
		for range 2 {
			if s, err := u.Finish(ctx); err != nil || s.Finishing || s.Level != cluster.NewestLevel {
				t.Fatalf("got %+v, %v; want the newest level", s, err)
			}
		}
		eventually(t, "n3 adopts the level by itself", func() bool { return nodes[2].Level() == cluster.NewestLevel })
		nodes[2].stop(t)
		nodes[2] = startNode(t, "n3", nodes[2].dir, nodes[2].addr)
		wantLevel(t, cluster.NewestLevel, false, append(nodes, late)...)
	})
}

func TestLevelOfNewCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := votingCluster(t, 1, threeCopies)[0]
		wantLevel(t, cluster.NewestLevel, false, n)
		old := heartbeat{Node: "old", Incarnation: newUUID(), PeerAddr: loopback.Any(), Roles: registry.AllRoles, Supported: cluster.OldestLevel}
		if err := n.membership.admit(within(t, time.Minute), old); !errors.Is(err, cluster.EVERSION) {
			t.Errorf("admitting the previous release: got %v, want EVERSION", err)
		}
	})
}

func TestLevelSurvivesRecovery(t *testing.T) {
	for _, c := range []struct{ group, node cluster.Level }{{11, 11}, {12, 12}, {11, 12}} {
		simulate(t, func(t *testing.T) {
			n := votingCluster(t, 1, threeCopies, atLevel(c.group))[0]
			err := n.local.update(func(id *identity) { id.Level = c.node })
			n.stop(t)
			if err := errors.Join(err, (&Recoverer{Self: "n1", Dir: n.dir, Now: time.Now}).Run()); err != nil {
				t.Fatal(err)
			}
			n = startNode(t, "n1", n.dir, n.addr)
			wantLevel(t, c.node, c.node == cluster.OldestLevel, n)
			if r, err := n.Registry(); err != nil || r.Level() != c.node {
				t.Errorf("%+v: group 0 has another level (%v)", c, err)
			}
		})
	}
}

func TestLevelOfNewerRelease(t *testing.T) {
	for _, field := range []string{"level", "required_level"} {
		dir := t.TempDir()
		text := fmt.Appendf(nil, `{"format": 3, "node": "n1", %q: %d}`, field, cluster.NewestLevel+1)
		if err := os.WriteFile(filepath.Join(dir, "node.json"), text, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Start(Config{Self: "n1", Dir: dir}); !errors.Is(err, cluster.EVERSION) || !errors.Is(CheckLevel(dir), cluster.EVERSION) {
			t.Errorf("%s: got %v and %v, want EVERSION", field, err, CheckLevel(dir))
		}
	}
}
