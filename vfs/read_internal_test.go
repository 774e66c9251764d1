package vfs

import (
	"context"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// TestResetReadingRetainsNothing checks that a reading which returns to the pool is empty, and keeps no memory of its
// last read alive.
func TestResetReadingRetainsNothing(t *testing.T) {
	load := func(context.Context, []byte, uint32) error { return nil }
	parts := blobcache.New(1<<20, nil).Acquire(nil, blobcache.Key{}, 1, 0, 1, false, load, func(run func()) { run() })
	segs, bufs := []segment{{bytes: []byte{1}}}, [][]byte{{3}}
	rd := &reading{segs: segs, parts: parts, bufs: bufs, holes: []Hole{{1, 2}}}
	rd.reset()
	if len(rd.segs)+len(rd.parts)+len(rd.bufs)+len(rd.holes) > 0 {
		t.Error("a list is not empty")
	}
	if segs[0].bytes != nil || bufs[0] != nil || parts[0] != (blobcache.Part{}) {
		t.Error("the capacity of a list still refers to memory")
	}
}

// allHardDisks is a Locator whose stores are all hard disks.
type allHardDisks struct{ Locator }

func (allHardDisks) OnHardDisks([]cluster.StoreID) bool { return true }

// TestClassDecidesHomesWithoutDiskCache checks that hard disks have homes only if a class has asked for them.
func TestClassDecidesHomesWithoutDiskCache(t *testing.T) {
	l := blobLoader{env: &env{cfg: &Config{Locator: allHardDisks{}}}}
	for class, want := range map[cluster.DiskClass]bool{cluster.AnyDisk: false, cluster.HDD: true} {
		if got := l.expensive(&segment{blob: 1, members: []cluster.StoreID{1}, disk: class}); got != want {
			t.Errorf("a blob of the class %v has a home: got %v, want %v", class, got, want)
		}
	}
}
