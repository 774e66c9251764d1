package fileorder

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// A dataset drives a Table as a node without a cache would. Its files are numbered in sorted order.
type dataset struct {
	Table
	perDir, capacity int
	listing          []int // of each directory
	ahead            map[int]bool

	waits, planned, listed int
}

func newDataset(perDir int) *dataset {
	return &dataset{perDir: perDir, capacity: 1 << 20, listing: shuffle(0, perDir), ahead: map[int]bool{}}
}

func shuffle(seed uint64, n int) []int { return rand.New(rand.NewPCG(seed, 1)).Perm(n) }

func (d *dataset) read(file int) {
	dir, r := Dir{Ino: cluster.Ino(file / d.perDir)}, Read{Ino: cluster.Ino(file), Size: 1}
	for _, e := range d.Started(dir, r, MaxAhead).Files {
		d.ahead[int(e.Ino)] = true
		d.planned++
		d.Loaded(dir)
	}
	if d.ahead[file] {
		delete(d.ahead, file)
		return
	}
	d.waits++
	if !d.Waited(dir, r) || !d.BeginListing(dir, d.perDir) {
		return
	}
	var entries []Entry
	var names []string
	for _, i := range d.listing {
		entries = append(entries, Entry{Ino: cluster.Ino(file/d.perDir*d.perDir + i)})
		names = append(names, fmt.Sprintf("%06d", i))
	}
	d.listed += d.perDir
	d.EndListing(dir, NewIndex(1, entries, names), d.capacity)
}

// TestOrders reads a directory in the ways that programs do. Few of the files may come unpredicted.
func TestOrders(t *testing.T) {
	const files = 4096
	listing := shuffle(0, files)
	for name, c := range map[string]struct {
		file func(i int) int
		most int
	}{
		"sorted":            {func(i int) int { return i }, 40},
		"listed":            {func(i int) int { return listing[i] }, 40},
		"16 readers":        {func(i int) int { return i%16*256 + i/16 }, 160},
		"readers in bursts": {func(i int) int { return i/32%16*256 + i/512*32 + i%32 }, 160},
		"overtaking":        {func(i int) int { return i ^ min(i/64, 1) }, 40},
	} {
		d := newDataset(files)
		for i := range files {
			d.read(c.file(i))
		}
		if d.waits > c.most || d.listed != files {
			t.Errorf("%s: %d waits and %d listed entries, want at most %d and one listing", name, d.waits, d.listed, c.most)
		}
	}
}

// TestShuffledEpochs shuffles datasets with directories of many sizes, as a whole and within each directory.
// Nothing may be planned.
func TestShuffledEpochs(t *testing.T) {
	const files = 6000
	for _, perDir := range []int{2, 5, 10, 20, 100, 1000, files} {
		d := newDataset(perDir)
		for epoch := range uint64(3) {
			for _, file := range shuffle(1+epoch, files) {
				d.read(file)
			}
		}
		for first := 0; first < files; first += perDir {
			for _, i := range shuffle(uint64(10+first), perDir) {
				d.read(first + i)
			}
		}
		if d.planned > 0 {
			t.Errorf("%d files in each directory: %d were planned", perDir, d.planned)
		}
	}
}

// TestBounds shuffles more files and more directories than a table holds. The table must stay within
// its bounds, and must not keep listing the directories whose indexes it has dropped.
func TestBounds(t *testing.T) {
	const files = 5 * maxDirs
	for _, perDir := range []int{4, 1024} {
		d := newDataset(perDir)
		d.capacity = 2048
		for _, file := range shuffle(1, files) {
			d.read(file)
		}
		indexed := 0
		for _, e := range d.dirs {
			if tracker := e.Value.(*directory).tracker; tracker != nil {
				indexed += len(tracker.entries)
			}
		}
		if len(d.dirs) > maxDirs || indexed > d.capacity || indexed != d.indexed {
			t.Errorf("%d directories have %d indexed files, which count as %d", len(d.dirs), indexed, d.indexed)
		}
		if d.listed > (1+entriesPerRetry)*files {
			t.Errorf("%d reads have listed %d entries", files, d.listed)
		}
	}
}

// TestWarmReadsEndTracking rereads a cached directory in order. The plans must end, and then all tracking.
func TestWarmReadsEndTracking(t *testing.T) {
	const files = 100
	d := newDataset(files)
	for i := range files {
		d.read(i)
	}
	for i := range tableAttention {
		plan := d.Started(Dir{}, Read{Ino: cluster.Ino(i % files)}, MaxAhead)
		if i >= dirAttention && len(plan.Files) > 0 {
			t.Fatalf("warm read %d has a plan", i)
		}
	}
	if d.Active() {
		t.Error("the table is still active")
	}
}
