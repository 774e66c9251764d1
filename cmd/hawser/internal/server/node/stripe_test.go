package node

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// setsOf returns the replica sets of a file's stripe units, and whether each unit is
// on one set alone and the next one on another.
func (n *testNode) setsOf(t *testing.T, path string, unit cluster.StripeUnit) (sets []cluster.ReplicaSetID, striped bool) {
	t.Helper()
	v, a, err := backend.Lookup(within(t), n.member, path)
	if err != nil {
		t.Fatal(err)
	}
	striped = true
	last := ^uint64(0)
	v.View().Extents(a.Ino, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
		b, _ := v.View().Blob(e.Blob)
		k := e.Off / unit.Bytes()
		switch same := len(sets) > 0 && sets[len(sets)-1] == b.Set; {
		case (e.End()-1)/unit.Bytes() != k, k == last && !same, k != last && same:
			striped = false
		}
		if k != last {
			sets = append(sets, b.Set)
		}
		last = k
		return true
	})
	return sets, striped
}

// TestStripeUnits: the units of a file in a directory with a stripe unit are on one
// replica set after the other, those of what was there once it is converted; clients
// see none of it.
func TestStripeUnits(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCluster(t, 3, func(_ int, c *conf.Config) {
		c.EC.After, c.EC.Every = time.Second, 100*time.Millisecond
		c.Pack.After = time.Hour // the packer would move bytes that the conversion is to count
		keepLeaders(c)
	})
	n := x.nodes[0]
	files := map[string][]byte{}
	write := func(path string) {
		t.Helper()
		n.use(func(nc *client.Client) {
			dir, err := nc.Walk(within(t), filepath.Dir(path))
			if err != nil {
				t.Fatal(err)
			}
			files[path] = content(uint64(len(files)+1), 9<<20)
			put(t, nc, dir, filepath.Base(path), files[path])
		})
	}
	n.use(func(nc *client.Client) {
		root, err := nc.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		if _, err = nc.Mkdir(within(t), root, "a", 0o755); err != nil {
			t.Fatal(err)
		}
	})
	write("/main/a/old")
	if _, err := n.SetClass(within(t), api.Class{Path: "/main/a", Unit: "5MiB"}); err == nil || !strings.Contains(err.Error(), "it must be 1MiB, 2MiB") {
		t.Errorf("a unit that there is not: %v", err)
	}
	if c, err := n.SetClass(within(t), api.Class{Path: "/main/a", Unit: "1MiB", Copies: 1}); err != nil || c.Unit != "1MiB" {
		t.Fatalf("%+v, %v", c, err)
	}
	write("/main/a/new")
	if sets, ok := n.setsOf(t, "/main/a/new", 1); !ok || len(sets) != 9 {
		t.Errorf("units are on sets %v", sets)
	}
	for _, unit := range []cluster.StripeUnit{1, 3} {
		if _, err := n.SetClass(within(t), api.Class{Path: "/main/a", Unit: unit.String(), Convert: true}); err != nil {
			t.Fatal(err)
		}
		if c := n.converted(t, "/main/a"); c.Unit != unit.String() || c.Kept != 0 || c.Errors != 0 || c.Bytes < 7<<20 {
			t.Errorf("%+v", c)
		}
		for path, want := range files {
			if sets, ok := n.setsOf(t, path, unit); !ok {
				t.Errorf("unit %v: those of %s are on sets %v", unit, path, sets)
			}
			n.use(func(nc *client.Client) {
				if !bytes.Equal(get(t, nc, path), want) {
					t.Errorf("%s has other bytes", path)
				}
			})
		}
	}
	if f, err := n.File(within(t), "/main/a/old", true); err != nil || !strings.HasSuffix(f.Class, ", unit=4MiB") || f.Health.Degraded+f.Health.Lost > 0 {
		t.Errorf("%+v, %v", f.Class, err)
	}
	// A node that is down does not prevent a change, also if the leader has never heard from it.
	x.nodes[2].stop()
	for i := range 2 {
		x.nodes[i].stop()
		x.nodes[i] = start(t, x.confs[i])
	}
	n = x.nodes[0]
	n.serving()
	for _, unit := range []string{"8MiB", "none"} {
		if _, err := n.SetClass(within(t), api.Class{Path: "/main/a", Unit: unit}); err != nil {
			t.Errorf("unit %s: %v", unit, err)
		}
	}
}
