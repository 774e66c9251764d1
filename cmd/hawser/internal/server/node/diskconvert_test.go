package node

import (
	"bytes"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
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

// disksOf returns for disks of which class the sets of a file's blobs are, and of
// which classes their members' are: "ssd on ssd".
func (n *testNode) disksOf(t *testing.T, path string) string {
	t.Helper()
	v, a, err := backend.Lookup(within(t), n.member, path)
	if err != nil {
		t.Fatal(err)
	}
	r, err := n.member.Registry()
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	v.View().Extents(a.Ino, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
		b, ok := v.View().Blob(e.Blob)
		if !ok {
			seen["inline"] = true
			return true
		}
		set, _ := v.View().ReplicaSet(b.Set)
		for _, id := range set.Members {
			s, _ := r.Store(id)
			seen[fmt.Sprintf("%v on %v", set.Disk, s.Disk)] = true
		}
		return true
	})
	return strings.Join(slices.Sorted(maps.Keys(seen)), ", ")
}

// TestDiskClasses: what is written to a directory goes to disks of its class, and
// moves to others by a conversion, and when a disk's own class changes; clients
// see none of it.
func TestDiskClasses(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCluster(t, 3, func(i int, c *conf.Config) {
		// Each node has one of each.
		ssd, hdd := c.Node.Disks[0], filepath.Join(filepath.Dir(c.Node.Disks[0]), "slow")
		c.Node.Disks, c.Node.Classes = []string{ssd, hdd}, map[string]string{ssd: "ssd", hdd: "hdd"}
		c.EC.After, c.EC.Every = time.Second, 100*time.Millisecond
		c.Pack.After, c.Pack.Every = time.Second, 100*time.Millisecond
	})
	n := x.nodes[0]
	eventually(t, "the classes are known", func() bool {
		of := map[string]int{}
		st, err := n.Status(within(t))
		for _, s := range st.Cluster.Stores {
			of[s.Disk]++
		}
		return err == nil && of["ssd"] == 3 && of["hdd"] == 3
	})
	files := map[string][]byte{}
	write := func(nc *client.Client, path string, n int) {
		fh, err := nc.Walk(within(t), filepath.Dir(path))
		if err != nil {
			t.Fatal(err)
		}
		files[path] = content(uint64(len(files)+1), n)
		put(t, nc, fh, filepath.Base(path), files[path])
	}
	read := func(n *testNode) {
		t.Helper()
		n.use(func(nc *client.Client) {
			for path, want := range files {
				if !bytes.Equal(get(t, nc, path), want) {
					t.Fatalf("%s has other bytes", path)
				}
			}
		})
	}
	set := func(c api.Class) api.Class {
		t.Helper()
		got, err := n.SetClass(within(t), c)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	n.use(func(nc *client.Client) {
		root, err := nc.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		if _, err = nc.Mkdir(within(t), root, "a", 0o755); err != nil {
			t.Fatal(err)
		}
		write(nc, "/main/a/old", 500_000)
	})
	if got := n.disksOf(t, "/main/a/old"); !strings.HasPrefix(got, "any on ") {
		t.Errorf("without a class it is %s", got)
	}
	if c := set(api.Class{Path: "/main/a", Disk: "ssd", Copies: 2}); c.Disk != "ssd" {
		t.Errorf("%+v", c)
	}
	n.use(func(nc *client.Client) { // at once: there are sets for it
		write(nc, "/main/a/large", 5<<20)
		write(nc, "/main/a/small", 5_000)
	})
	if got := n.disksOf(t, "/main/a/large"); got != "ssd on ssd" {
		t.Errorf("what was written is %s", got)
	}
	eventually(t, "small files are packed on ssd", func() bool { return n.disksOf(t, "/main/a/small") == "ssd on ssd" })
	if f, err := n.File(within(t), "/main/a/large", false); err != nil || !strings.Contains(f.Class, "disk=ssd") {
		t.Errorf("file: %+v, %v", f, err)
	}
	v, err := n.member.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	fit := func(disk cluster.DiskClass) uint64 {
		total, _, _ := n.data.Space.Fit(1, cluster.Class{Copies: 2, Disk: disk})
		return total
	}
	if ssd, hdd, all := fit(cluster.SSD), fit(cluster.HDD), fit(cluster.AnyDisk); ssd == 0 || hdd == 0 || all < ssd+hdd-ssd/8 {
		t.Errorf("%d bytes fit on ssd, %d on hdd, %d on all", ssd, hdd, all)
	}

	set(api.Class{Path: "/main/a", Disk: "hdd", Convert: true})
	if c := n.converted(t, "/main/a"); c.Kept != 0 || c.Errors != 0 || c.Disk != "hdd" || c.Files != 3 {
		t.Errorf("%+v", c)
	}
	for path := range files {
		if got := n.disksOf(t, path); got != "hdd on hdd" {
			t.Errorf("converted, %s is %s", path, got)
		}
	}
	read(n)

	// A disk that is said to be of another class: what is there moves.
	x.nodes[2].stop()
	x.confs[2].Node.Classes[x.confs[2].Node.Disks[1]] = "ssd"
	x.nodes[2] = start(t, x.confs[2])
	x.nodes[2].serving()
	eventually(t, "the disk has its new class, and is left by sets for the other", func() bool {
		r, err := n.member.Registry()
		if err != nil {
			return false
		}
		hdd := map[cluster.StoreID]bool{}
		for _, s := range r.Stores() {
			if s.Disk == cluster.HDD {
				hdd[s.ID] = true
			}
		}
		of := 0
		for _, s := range v.View().ReplicaSets() {
			if s.Disk != cluster.HDD || s.State != volume.Writable && !v.View().HasBlobs(s.ID) {
				continue
			}
			for _, m := range s.Members {
				if !hdd[m] {
					return false
				}
			}
			of++
		}
		return of > 0 && len(hdd) == 2
	})
	for path := range files {
		if got := n.disksOf(t, path); got != "hdd on hdd" {
			t.Errorf("after the disk's change, %s is %s", path, got)
		}
	}
	read(x.nodes[2])
	// Two are too few for three copies on as many nodes, as there would be without.
	if _, err := n.SetClass(within(t), api.Class{Path: "/main/a", Copies: 3}); err == nil || !strings.Contains(err.Error(), "3 copies of class hdd would be on the 2 disks") {
		t.Errorf("three copies on two stores: %v", err)
	}
	if _, err := n.SetClass(within(t), api.Class{Path: "/main/a", Code: "2+1"}); err == nil || !strings.Contains(err.Error(), "on disks of class hdd") {
		t.Errorf("three shards on two nodes: %v", err)
	}
	if _, err := n.SetClass(within(t), api.Class{Path: "/main/a", Disk: "nvme"}); err == nil || !strings.Contains(err.Error(), "any, ssd or hdd") {
		t.Errorf("a class that there is not: %v", err)
	}
	set(api.Class{Path: "/main/a", Disk: "any", Convert: true})
	eventually(t, "all of it is for all disks", func() bool {
		for path := range files {
			if !strings.HasPrefix(n.disksOf(t, path), "any on ") {
				return false
			}
		}
		return true
	})
	read(n)
	x.clean(n)
}
