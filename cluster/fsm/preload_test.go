package fsm

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A heldDisk holds the reads of its files between hold and release, and counts them.
type heldDisk struct {
	vfs.FS
	held    atomic.Int64
	opening atomic.Pointer[chan struct{}]
}

func newHeldDisk() *heldDisk {
	d := new(heldDisk)
	d.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileReadAt {
			return nil
		}
		if opening := d.opening.Load(); opening != nil {
			d.held.Add(1)
			<-*opening
		}
		return nil
	}))
	return d
}

func (d *heldDisk) hold() (release func()) {
	opening := make(chan struct{})
	d.opening.Store(&opening)
	return func() {
		d.opening.Store(nil)
		close(opening)
	}
}

// awaitHeld waits until n reads are held.
func (d *heldDisk) awaitHeld(t *testing.T, n int64) {
	t.Helper()
	testtier.Eventually(t, fmt.Sprint(n, " reads of the disk"), func() bool { return d.held.Load() >= n })
}

// coldBlocks is how many keys coldKey has. Each is in another block.
const coldBlocks, recordsPerBlock = 200, 50

func coldKey(dst []byte, i int) []byte { return fmt.Appendf(dst, "A%06d", i*recordsPerBlock) }

// openCold opens a machine that has cached its index, but only every tenth block of records.
func openCold(t *testing.T, o Options) *Machine {
	o.Dir, o.MemTableBytes = "group", 4<<20
	m := openFilled(t, o, coldBlocks*recordsPerBlock)
	// A later compaction would replace the table.
	if err := m.current.Load().db.Compact(t.Context(), []byte{0}, []byte{0xff}, false); err != nil {
		t.Fatal(err)
	}
	for i := 0; i < coldBlocks; i += 10 { // readers of one block of the index would wait for each other
		m.Reader().Get(nil, coldKey(nil, i))
	}
	return m
}

// TestColdReadsAreBounded has a crowd read uncached records from a disk that does not answer. Only
// maxBlockLoads reads may reach it. Cached blocks and an urgent machine must stay readable.
func TestColdReadsAreBounded(t *testing.T) {
	cache, disk := NewCache(0), newHeldDisk()
	m := openCold(t, Options{FS: disk, Cache: cache})
	urgent := openCold(t, Options{FS: vfs.NewMem(), Cache: cache, Urgent: true})
	var crowd sync.WaitGroup
	defer crowd.Wait()
	defer disk.hold()()
	for i := range coldBlocks {
		crowd.Go(func() {
			if _, ok := m.Reader().Get(nil, coldKey(nil, i)); !ok {
				t.Errorf("record %d is missing", i)
			}
		})
	}
	disk.awaitHeld(t, maxBlockLoads)
	testtier.Eventually(t, "a further read", func() bool {
		return cache.loads.Stats().NumHadToWait > 0 || disk.held.Load() > maxBlockLoads
	})
	if got := disk.held.Load(); got != maxBlockLoads {
		t.Errorf("%d reads have reached the disk, want %d", got, maxBlockLoads)
	}
	snapshot := m.Snapshot() // it bypasses the cache of records
	defer snapshot.Close()
	_, cached := snapshot.Get(nil, coldKey(nil, 0))
	_, found := urgent.Reader().Get(nil, coldKey(nil, 1))
	if !cached || !found {
		t.Errorf("found the cached record: %v; the urgent one: %v", cached, found)
	}
}

// TestAwaitLoads fills all places for loads with reads from a disk that does not answer. The cache must be
// saturated and AwaitLoads must wait until the disk answers, but neither before nor afterwards.
func TestAwaitLoads(t *testing.T) {
	cache, disk := NewCache(0), newHeldDisk()
	m := openCold(t, Options{FS: disk, Cache: cache})
	cache.AwaitLoads(t.Context())
	before := cache.Saturated()
	release := sync.OnceFunc(disk.hold())
	defer release()
	var all sync.WaitGroup
	for i := range maxBlockLoads {
		all.Go(func() { m.Reader().Get(nil, coldKey(nil, 2*i+1)) })
	}
	disk.awaitHeld(t, maxBlockLoads)
	during := cache.Saturated()
	all.Go(func() { cache.AwaitLoads(t.Context()) })
	testtier.Eventually(t, "a wait for the loads", func() bool { return cache.loads.Stats().NumHadToWait > 0 })
	release()
	all.Wait()
	if kept := cache.loads.Stats().Outstanding; before || !during || kept != 0 {
		t.Errorf("saturated before the reads: %v; during them: %v; %d places were kept", before, during, kept)
	}
}

// TestPreloadIsParallelAndBounded preloads uncached records from a disk that does not answer. Two
// callers together must get all preloaders and no more, and the records must be cached afterwards.
func TestPreloadIsParallelAndBounded(t *testing.T) {
	const callers, each = 2, coldBlocks / 2
	disk := newHeldDisk()
	m := openCold(t, Options{FS: disk})
	release := sync.OnceFunc(disk.hold())
	defer release()
	var preloading sync.WaitGroup
	for c := range callers {
		preloading.Go(func() {
			Preload(m.Reader(), each, func(dst []byte, i int) []byte { return coldKey(dst, c*each+i) })
		})
	}
	disk.awaitHeld(t, maxPreloaders+callers)
	runtime.Gosched()
	if got := disk.held.Load(); got != maxPreloaders+callers {
		t.Errorf("%d reads have reached the disk, want %d", got, maxPreloaders+callers)
	}
	release()
	preloading.Wait()
	for i := range coldBlocks {
		if !cacheOf(m.Reader()).has(coldKey(nil, i)) {
			t.Fatalf("record %d is not cached", i)
		}
	}
	if busy := m.opts.Cache.preloaders.Stats().Outstanding; busy != 0 {
		t.Errorf("%d preloaders are still counted", busy)
	}
}

// BenchmarkSaturated makes the check that precedes every request from all processors, while the disk is idle.
func BenchmarkSaturated(b *testing.B) {
	cache := NewCache(0)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if cache.Saturated() {
				b.Error("an unused cache is saturated")
			}
		}
	})
}
