package systest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	nfs "github.com/hawserfs/hawser/nfsd/client"
)

// A unit is the tree of which the benchmark's tree consists.
const (
	unitDirs     = 10
	unitDirFiles = 1000
	unitFiles    = unitDirs * unitDirFiles
	sampleUnits  = 5 // that the kernel client reads
)

// TestAgainstTreeCommands compares `hawser du` and `hawser find` on HAWSER_COMPARE_FILES small files
// with du(1) and find(1) on a part of them, by files per second. It then removes the tree, and compares
// a client's latency before and while it is freed. HAWSER_COMPARE_NODES is the size of the cluster.
func TestAgainstTreeCommands(t *testing.T) {
	runs := compareRuns(t)
	files, err := strconv.Atoi(cmp.Or(os.Getenv("HAWSER_COMPARE_FILES"), "1000000"))
	nodes, nodesErr := strconv.Atoi(cmp.Or(os.Getenv("HAWSER_COMPARE_NODES"), "1"))
	if err != nil || nodesErr != nil || files < unitFiles || nodes < 1 {
		t.Fatalf("HAWSER_COMPARE_FILES must be at least %d, and HAWSER_COMPARE_NODES at least 1", unitFiles)
	}
	c := startComparedCluster(t, nodes, 1)
	c.asConfiguredByDefault()
	units := files / unitFiles
	files, sample := units*unitFiles, min(units, sampleUnits)*unitFiles
	client := c.buildTree(units)
	node, k := &c.nodes[0].Server, c.client(1, "1G")

	// Each of the kernel's commands prints the number of files.
	for _, x := range []struct {
		ours, theirs string
		lines        int
	}{
		{"du %s", "du -a . | grep -c /f", 2},
		{"find %s --name f*", "find . -name f\\* | wc -l", files},
		{"find %s --type f --max-size 1KiB", "find . -type f -size -2 | wc -l", files},
	} {
		var ours, theirs []float64
		resetPeakMemory(t, node)
		idle := peakMemory(t, node)
		for range runs {
			begun := time.Now()
			out, err := node.Command(t.Context(), append(strings.Fields(fmt.Sprintf(x.ours, "/main/tree")), "--config", node.Config())...).Output()
			if lines := bytes.Count(out, []byte("\n")); err != nil || lines != x.lines {
				t.Fatalf("%s: got %d lines and %v, want %d", x.ours, lines, err, x.lines)
			}
			ours = append(ours, float64(files)/time.Since(begun).Seconds())
		}
		memory := peakMemory(t, node)
		for range runs {
			m := k.measure(c.lab.HostAddr(1), "main", "vers=4.2", "cd tree/sample; "+x.theirs, sample)
			theirs = append(theirs, float64(sample)/m.cold)
		}
		t.Logf("hawser %s: %.0f files/s on %d files; %s: %.0f files/s on %d; ratio %.1f; before: %s; during: %s",
			fmt.Sprintf(x.ours, "TREE"), median(ours), files, x.theirs, median(theirs), sample, median(ours)/median(theirs), idle, memory)
	}

	ops := []func(*fileTree, context.Context) error{(*fileTree).create, func(f *fileTree, ctx context.Context) error {
		_, _, err := f.Lookup(ctx, f.dirs[0], "f0")
		return err
	}}
	before, _ := client.tailLatencies(t, ops, func() bool { return true })
	begun := time.Now()
	c.must(1, "rm", "/main/tree", "--now")
	t.Logf("hawser rm of %d files returned after %.3f s", files, time.Since(begun).Seconds())
	during, took := client.tailLatencies(t, ops, func() bool { return strings.Contains(c.must(1, "rm", "list"), "freeing") })
	for i, name := range []string{"create", "lookup"} {
		t.Logf("p99 of a %s: %.3f ms before, %.3f ms while freeing; ratio %.2f", name, 1e3*before[i], 1e3*during[i], during[i]/before[i])
	}
	t.Logf("after %.1f s:\n%s", took.Seconds(), c.must(1, "rm", "list"))
}

// buildTree fills /main/tree with copies of one unit, which snapshot restores make without a commit
// for each file. It returns a client whose directory is outside the tree.
func (c *testCluster) buildTree(units int) *fileTree {
	t, ctx, begun := c.t, c.t.Context(), time.Now()
	conn, err := nfs.Dial(ctx, c.lab.HostAddr(1)+":2049", nfs.Options{Slots: 64, Dial: c.lab.Dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Abort() })
	mkdir := func(parent, name string) nfs.FH {
		dir, err := conn.Walk(ctx, parent)
		if err == nil {
			dir, err = conn.Mkdir(ctx, dir, name, 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
		return dir
	}
	mkdir("/main", "unit")
	mkdir("/main", "tree")
	mkdir("/main/tree", "sample")
	client := &fileTree{Client: conn}
	var g errgroup.Group
	g.SetLimit(conn.Slots())
	for d := range unitDirs {
		dir := mkdir("/main/unit", strconv.Itoa(d))
		client.dirs = append(client.dirs, dir)
		for i := range unitDirFiles {
			g.Go(func() error {
				ops := nfs.NewCompound()
				client.appendCreate(ops, dir, fmt.Sprint("f", i))
				return client.do(ctx, ops)
			})
		}
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	c.must(1, "snapshot", "create", "/main", "unit")
	g.SetLimit(8)
	for i := range units {
		to := fmt.Sprint("/main/tree/", i)
		if i < sampleUnits {
			to = fmt.Sprint("/main/tree/sample/", i)
		}
		g.Go(func() error {
			_, err := c.admin(1, "snapshot", "restore", "/main/unit", "unit", "--to", to)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	c.must(1, "snapshot", "delete", "/main", "unit")
	c.waitHealthy(testtier.Guard)
	t.Logf("built %d files in %v", units*unitFiles, time.Since(begun).Round(time.Second))
	return client
}

// tailLatencies runs the operations in turn for up to ten seconds, and returns the p99 of each in
// seconds. After each second it asks whether to continue.
func (f *fileTree) tailLatencies(t *testing.T, ops []func(*fileTree, context.Context) error, more func() bool) (p99 []float64, took time.Duration) {
	samples, begun := make([][]float64, len(ops)), time.Now()
	for round := 0; round == 0 || round < 10 && more(); round++ {
		for second := time.Now(); time.Since(second) < time.Second; {
			for i, op := range ops {
				start := time.Now()
				if err := op(f, t.Context()); err != nil {
					t.Fatal(err)
				}
				samples[i] = append(samples[i], time.Since(start).Seconds())
			}
		}
	}
	for _, s := range samples {
		slices.Sort(s)
		p99 = append(p99, s[len(s)*99/100])
	}
	return p99, time.Since(begun)
}
