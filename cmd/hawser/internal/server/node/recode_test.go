package node

import (
	"bytes"
	"fmt"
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

// formOf returns in which forms the blobs of a file are.
func (n *testNode) formOf(t *testing.T, path string) string {
	t.Helper()
	v, a, err := backend.Lookup(within(t), n.member, path)
	if err != nil {
		t.Fatal(err)
	}
	forms := map[string]bool{}
	v.View().Extents(a.Ino, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
		if b, ok := v.View().Blob(e.Blob); ok {
			set, _ := v.View().ReplicaSet(b.Set)
			if set.Code.IsZero() {
				forms[fmt.Sprint(set.Copies, " copies")] = true
			} else {
				forms[set.Code.String()] = true
			}
		}
		return true
	})
	var s []string
	for f := range forms {
		s = append(s, f)
	}
	return strings.Join(s, " and ")
}

func (n *testNode) becomes(t *testing.T, path, form string) {
	t.Helper()
	eventually(t, path+" becomes "+form, func() bool { return n.formOf(t, path) == form })
}

// converted waits until the conversion of a path is over.
func (n *testNode) converted(t *testing.T, path string) (c api.Conversion) {
	t.Helper()
	eventually(t, path+" is converted", func() bool {
		list, err := n.Conversions(within(t))
		if err != nil {
			return false
		}
		for _, c = range list {
			if c.Path == path && c.State == "done" {
				return true
			}
		}
		return false
	})
	return c
}

// keepLeaders keeps a busy machine from causing elections. A conversion's counts lack the work
// that a deposed leader has not yet reported.
func keepLeaders(c *conf.Config) {
	c.Raft.HeartbeatTimeout = 4 * time.Second
	c.Health.TakeoverAfter, c.Health.DownAfter = 8*time.Second, 10*time.Second
}

// TestRecoding: what is written to a directory with a code becomes shards when it
// is cold, and by a conversion what was there before does, and copies again; a
// leader that stops in the middle is followed by another one; clients see none
// of it.
func TestRecoding(t *testing.T) {
	t.Parallel()
	x := startCluster(t, 3, func(_ int, c *conf.Config) {
		keepLeaders(c)
		c.EC.After, c.EC.Every = time.Second, 100*time.Millisecond
	})
	n := x.nodes[0]
	set := func(c api.Class) (api.Class, error) { return n.SetClass(within(t), c) }
	const size = 400_000
	files := map[string]uint64{} // path: seed of its content
	write := func(nc *client.Client, dir string, names ...string) {
		fh, err := nc.Walk(within(t), dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			seed := uint64(len(files) + 1)
			put(t, nc, fh, name, content(seed, size))
			files[dir+"/"+name] = seed
		}
	}
	read := func(n *testNode) {
		t.Helper()
		n.use(func(nc *client.Client) {
			for path, seed := range files {
				if !bytes.Equal(get(t, nc, path), content(seed, size)) {
					t.Fatalf("%s has other bytes", path)
				}
			}
		})
	}
	n.use(func(nc *client.Client) {
		root, err := nc.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		if root, err = nc.Mkdir(within(t), root, "a", 0o755); err != nil {
			t.Fatal(err)
		}
		if _, err = nc.Mkdir(within(t), root, "sub", 0o755); err != nil {
			t.Fatal(err)
		}
		write(nc, "/main", "outside")
		write(nc, "/main/a", "old", "older")
		write(nc, "/main/a/sub", "old")
	})
	if _, err := set(api.Class{Path: "/main/a", Code: "4+2"}); err == nil || !strings.Contains(err.Error(), "6 shards") || !strings.Contains(err.Error(), "3 nodes") {
		t.Errorf("a code that there are too few nodes for: %v", err)
	}
	if _, err := set(api.Class{Path: "/main/a", Code: "1+1"}); err == nil {
		t.Error("ec=1+1 was taken")
	}
	if c, err := set(api.Class{Path: "/main/a", Code: "2+1"}); err != nil || c.Code != "2+1" || c.Copies != 3 {
		t.Fatalf("%+v, %v", c, err)
	}
	written := time.Now()
	n.use(func(nc *client.Client) { write(nc, "/main/a", "new") })
	// On a busy machine, the file may have become cold already.
	if got := n.formOf(t, "/main/a/new"); got != "3 copies" && time.Since(written) < n.conf.EC.After {
		t.Errorf("just written it is %s", got)
	}
	n.becomes(t, "/main/a/new", "2+1")
	if got := n.formOf(t, "/main/a/old"); got != "3 copies" {
		t.Errorf("what was there before is %s", got)
	}
	eventually(t, "every shard is verified", func() bool { // a store is down while its heartbeat is late
		f, err := n.File(within(t), "/main/a/new", true)
		if err != nil || !strings.Contains(f.Class, "ec=2+1") || f.Blobs[0].Code != "2+1" {
			t.Fatalf("file: %+v, %v", f, err)
		}
		return f.Health.Whole == len(f.Blobs)
	})
	read(n)
	if _, err := set(api.Class{Path: "/main/a", Convert: true}); err != nil {
		t.Fatal(err)
	}
	if c := n.converted(t, "/main/a"); c.Blobs != 3 || c.Files != 4 || c.Kept != 0 || c.Errors != 0 {
		t.Errorf("%+v", c)
	}
	for path := range files {
		want := "2+1"
		if path == "/main/outside" {
			want = "3 copies"
		}
		if got := n.formOf(t, path); got != want {
			t.Errorf("%s is %s", path, got)
		}
	}
	if c, err := n.Class(within(t), "/main/a/sub"); err != nil || c.Code != "2+1" {
		t.Errorf("class of a directory below: %+v, %v", c, err)
	}
	read(n)
	n.clean()

	// Back, to another number of copies, while its leader stops.
	if _, err := set(api.Class{Path: "/main/a", Code: "none", Copies: 2, Convert: true}); err != nil {
		t.Fatal(err)
	}
	v, err := n.member.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	leader, _ := v.Group.Leader()
	for i, m := range x.nodes {
		if string(leader) == x.confs[i].Node.Name {
			m.stop()
			x.nodes[i] = start(t, x.confs[i])
			x.nodes[i].serving()
		}
	}
	n = x.nodes[0]
	n.serving()
	n.converted(t, "/main/a")
	for path := range files {
		if got := n.formOf(t, path); path != "/main/outside" && got != "2 copies" {
			t.Errorf("%s is %s", path, got)
		}
	}
	read(x.nodes[1])
	n.clean()
	if err := n.CancelConversion(within(t), api.ConversionRequest{Path: "/main/a"}); err == nil {
		t.Error("what is over was cancelled")
	}
	if st, err := n.Conversions(within(t)); err != nil || len(st) != 1 {
		t.Errorf("%+v, %v", st, err)
	}
}

// TestCheckCoded: a check of the data reads the shards of a blob, of running and of
// stopped nodes.
func TestCheckCoded(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCluster(t, 3, func(_ int, c *conf.Config) {
		c.EC.After, c.EC.Every = time.Second, 100*time.Millisecond
		c.Scrub.Every = 24 * time.Hour
	})
	n := x.nodes[0]
	if _, err := n.SetClass(within(t), api.Class{Path: "/main", Code: "2+1"}); err != nil {
		t.Fatal(err)
	}
	n.use(func(nc *client.Client) {
		root, err := nc.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		put(t, nc, root, "f", content(1, 100_000))
	})
	n.becomes(t, "/main/f", "2+1")
	n.clean()
	for _, n := range x.nodes {
		n.stop()
	}
	if sum, f := offlineCheck(t, true, x.confs...); len(f) > 0 || sum.Blobs != 1 || sum.Copies != 3 {
		t.Errorf("offline: %+v, %q", sum, f)
	}
}

// TestCompactCoded: what little is left of a blob of shards goes elsewhere, and is
// read as it was.
func TestCompactCoded(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCluster(t, 3, func(_ int, c *conf.Config) {
		c.EC.After, c.EC.Every = time.Second, 100*time.Millisecond
		c.Pack.After, c.Pack.Every = time.Second, 100*time.Millisecond
	})
	n := x.nodes[0]
	if _, err := n.SetClass(within(t), api.Class{Path: "/main", Code: "2+1"}); err != nil {
		t.Fatal(err)
	}
	const size, over = 600_000, 500_000
	want := content(1, size)
	n.use(func(nc *client.Client) {
		root, err := nc.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		put(t, nc, root, "f", want)
	})
	n.becomes(t, "/main/f", "2+1")
	v, a, err := backend.Lookup(within(t), n.member, "/main/f")
	if err != nil {
		t.Fatal(err)
	}
	last := func() (id cluster.BlobID) {
		v.View().Extents(a.Ino, size-1, size, func(e *volume.Extent) bool { id = e.Blob; return true })
		return id
	}
	old := last()
	copy(want, content(2, over))
	n.use(func(nc *client.Client) {
		ctx := within(t)
		fh, err := nc.Walk(ctx, "/main/f")
		if err != nil {
			t.Fatal(err)
		}
		f, _, err := nc.OpenFH(ctx, fh, 2)
		if err == nil {
			err = f.WriteAll(ctx, 0, want[:over])
		}
		if err == nil {
			_, err = f.Commit(ctx)
		}
		if err == nil {
			err = f.Close(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	eventually(t, "the rest is moved out of the thin blob", func() bool {
		_, there := v.View().Blob(old)
		return last() != old && !there
	})
	n.use(func(nc *client.Client) {
		if !bytes.Equal(get(t, nc, "/main/f"), want) {
			t.Error("the file has other bytes")
		}
	})
	n.clean()
}
