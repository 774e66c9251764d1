package blobcache

import (
	"context"
	"math/rand/v2"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A dataset is equal files, packed perBlob to a blob.
type dataset struct {
	group          cluster.GroupID
	files, perBlob int
	fileSize       uint32
	ahead          int // files prefetched ahead of the reader
}

// epoch reads every file in shuffled order and returns the share that needed no load.
func (d dataset) epoch(c *Cache, seed int) float64 {
	order := rand.New(rand.NewPCG(uint64(seed), 1)).Perm(d.files)
	loaded := map[int]bool{}
	locate := func(file int) (Key, uint32, Load) {
		return Key{d.group, cluster.BlobID(file / d.perBlob)}, uint32(file%d.perBlob) * d.fileSize,
			func(context.Context, []byte, uint32) error { loaded[file] = true; return nil }
	}
	blobSize := uint32(d.perBlob) * d.fileSize
	for i, file := range order {
		if d.ahead > 0 && i+d.ahead < d.files {
			k, off, load := locate(order[i+d.ahead])
			c.Prefetch(k, blobSize, off, d.fileSize, false, load, inline)
		}
		k, off, load := locate(file)
		for at := uint32(0); at < d.fileSize; at += 128 << 10 {
			for _, p := range c.Acquire(nil, k, blobSize, off+at, min(128<<10, d.fileSize-at), d.perBlob == 1, load, inline) {
				p.Ref().Release()
			}
		}
	}
	return 1 - float64(len(loaded))/float64(d.files)
}

func noLoad(context.Context, []byte, uint32) error { return nil }

func TestShuffledEpochs(t *testing.T) {
	for name, d := range map[string]dataset{
		"16 KiB":     {files: 1000, perBlob: 1, fileSize: 16 << 10},
		"100 KiB":    {files: 1000, perBlob: 1, fileSize: 100 << 10},
		"prefetched": {files: 1000, perBlob: 1, fileSize: 100 << 10, ahead: 8},
		"packed":     {files: 1000, perBlob: 8, fileSize: 110_000},
		"in pieces":  {files: 256, perBlob: 1, fileSize: 512 << 10},
	} {
		c := New(int64(d.files)*int64(d.fileSize)/2, nil)
		d.epoch(c, 1)
		for epoch := 2; epoch <= 6; epoch++ {
			got := d.epoch(c, epoch)
			if t.Logf("%s, epoch %d: %.3f", name, epoch, got); got < 0.45 {
				t.Errorf("%s, epoch %d: got a hit rate of %.3f, want at least 0.45", name, epoch, got)
			}
		}
	}
}

func TestMuchLargerDataset(t *testing.T) {
	for _, times := range []int{5, 10} {
		c := New(300*32<<10, nil)
		d := dataset{files: 300 * times, perBlob: 1, fileSize: 32 << 10}
		d.epoch(c, 1)
		for epoch := 2; epoch <= 4; epoch++ {
			if got, want := d.epoch(c, epoch), 0.9/float64(times); got < want {
				t.Errorf("%d times the cache, epoch %d: got a hit rate of %.3f, want at least %.3f", times, epoch, got, want)
			}
		}
	}
}

func TestScanKeepsHotSet(t *testing.T) {
	c := New(500*32<<10, nil)
	hot := dataset{group: 1, files: 400, perBlob: 1, fileSize: 32 << 10}
	hot.epoch(c, 1)
	hot.epoch(c, 2)
	dataset{group: 2, files: 600, perBlob: 1, fileSize: 256 << 10, ahead: 4}.epoch(c, 1)
	if got := hot.epoch(c, 3); got != 1 {
		t.Errorf("got a hit rate of %.3f after a scan, want 1", got)
	}
}

func TestAdaptsToNewDataset(t *testing.T) {
	for _, tc := range []struct {
		oldEpochs, files, byEpoch int
		want                      float64
	}{{1, 1000, 2, 0.45}, {4, 1000, 3, 0.45}, {4, 400, 4, 1}, {4, 50, 4, 1}} {
		c := New(500*32<<10, nil)
		d := dataset{group: 1, files: 1000, perBlob: 1, fileSize: 32 << 10}
		for epoch := range tc.oldEpochs {
			d.epoch(c, epoch)
		}
		d.group, d.files = 2, tc.files
		var rates []float64
		for epoch := range tc.byEpoch + 2 {
			rates = append(rates, d.epoch(c, epoch))
		}
		if t.Logf("%+v: %.3f", tc, rates); rates[tc.byEpoch-1] < tc.want {
			t.Errorf("%+v: got hit rates %.3f", tc, rates)
		}
	}
}

func TestPrefetchSurvivesUntilRead(t *testing.T) {
	c := New(500*32<<10, nil)
	d := dataset{group: 1, files: 1000, perBlob: 1, fileSize: 32 << 10}
	d.epoch(c, 1)
	d.epoch(c, 2)
	k := Key{9, 1}
	c.Prefetch(k, size, 0, size, true, noLoad, inline)
	d.group, d.files = 2, 300
	if d.epoch(c, 1); !c.Contains(k, 0, size) {
		t.Error("prefetched data was evicted before it was read")
	}
	d.group, d.files = 3, 1000
	if d.epoch(c, 1); c.Contains(k, 0, 1) {
		t.Error("abandoned data is still cached")
	}
}

func TestPinInMemory(t *testing.T) {
	c := New(10*Block, nil)
	k := Key{9, 1}
	if err := c.Warm(t.Context(), k, 0, Block, Keep{PinUntil: time.Now().Add(1000 * time.Hour)}, noLoad); err != nil {
		t.Fatal(err)
	}
	for _, pinned := range []bool{true, false} {
		for blob := range cluster.BlobID(20) {
			if err := c.Warm(t.Context(), Key{1, blob}, 0, Block, Keep{}, noLoad); err != nil {
				t.Fatal(err)
			}
		}
		if got := c.Contains(k, 0, Block); got != pinned {
			t.Errorf("pinned is %v, cached is %v", pinned, got)
		}
		if err := c.Unpin(t.Context(), k, 0); err != nil {
			t.Fatal(err)
		}
	}
}

func TestHeapStaysWithinLimit(t *testing.T) {
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // empties the pools
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	const limit = 16 << 20
	before := heap()
	c := New(limit, nil)
	dataset{files: 17_500, perBlob: 1, fileSize: 100}.epoch(c, 1)
	got := heap() - before
	if t.Logf("%d bytes", got); got > limit {
		t.Errorf("the cache takes %d bytes, want at most %d", got, limit)
	}
	runtime.KeepAlive(c)
}

func TestLookup(t *testing.T) {
	c, k := New(16<<20, nil), Key{1, 1}
	c.Prefetch(k, size, Frame-1, 2, false, noLoad, inline)
	if parts, ok := c.Lookup(nil, k, Frame-Block, 2*Block+1); ok || len(parts) > 0 {
		t.Error("found more than the two blocks that were loaded")
	}
	parts, ok := c.Lookup(nil, k, Frame-Block, 2*Block)
	if u, _ := c.Usage(); !ok || len(parts) != 2 || u.Hits != 2 || u.Misses != 0 {
		t.Errorf("got %d parts, %d hits, %d misses, want 2, 2, 0", len(parts), u.Hits, u.Misses)
	}
}

func BenchmarkHit(b *testing.B) {
	c, k := New(512<<20, nil), Key{1, 1}
	parts := c.Acquire(nil, k, size, 0, Block, false, noLoad, inline)
	b.ReportAllocs()
	for b.Loop() {
		parts, _ = c.Lookup(parts[:0], k, 0, Block)
		parts[0].Ref().Release()
	}
}

// guess warms the files of a dataset with one file in each blob as guesses, and returns how many of them are cached.
func (d dataset) guess(t *testing.T, c *Cache) int {
	t.Helper()
	for file := range d.files {
		if err := c.Warm(t.Context(), Key{d.group, cluster.BlobID(file)}, 0, d.fileSize, Keep{Guess: true}, noLoad); err != nil {
			t.Fatal(err)
		}
	}
	return d.cached(c)
}

func (d dataset) cached(c *Cache) (files int) {
	for file := range d.files {
		if c.Contains(Key{d.group, cluster.BlobID(file)}, 0, d.fileSize) {
			files++
		}
	}
	return files
}

// smallFiles returns a dataset of which cacheOfSmallFiles holds 400 files.
func smallFiles(group cluster.GroupID, files int) dataset {
	return dataset{group: group, files: files, perBlob: 1, fileSize: Block}
}

func cacheOfSmallFiles() *Cache { return New(400*(Block+frameOverhead), nil) }

// TestGuessesKeepWhatIsRead guesses five datasets beside one that is being read.
func TestGuessesKeepWhatIsRead(t *testing.T) {
	for _, tc := range []struct{ files, epochs, wantGuesses int }{{0, 0, 100}, {250, 3, 100}, {370, 3, 30}, {370, 1, 30}, {400, 3, 0}} {
		c, hot := cacheOfSmallFiles(), smallFiles(9, tc.files)
		for epoch := range tc.epochs {
			hot.epoch(c, epoch)
		}
		for group := range cluster.GroupID(5) {
			if got := smallFiles(group, 100).guess(t, c); got != tc.wantGuesses {
				t.Errorf("%+v: %d files of guess %d are cached", tc, got, group)
			}
		}
		if got := smallFiles(3, 100).cached(c); got != 0 {
			t.Errorf("%+v: %d files of an older guess are cached", tc, got)
		}
		if got := hot.cached(c); got != tc.files {
			t.Errorf("%+v: %d of the files that are being read are cached", tc, got)
		}
	}
}

func TestGuessesReplaceIdleData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, old, hot, next := cacheOfSmallFiles(), smallFiles(1, 200), smallFiles(2, 200), smallFiles(3, 100)
		for epoch := range 2 {
			hot.epoch(c, epoch)
			old.epoch(c, epoch)
		}
		time.Sleep(10 * time.Minute)
		hot.epoch(c, 2)
		next.guess(t, c)
		if got := next.epoch(c, 0); got != 1 {
			t.Errorf("the guessed dataset has a hit rate of %.2f", got)
		}
		smallFiles(4, 100).guess(t, c)
		if got, want := [3]int{old.cached(c), hot.cached(c), next.cached(c)}, [3]int{0, 200, 100}; got != want {
			t.Errorf("the datasets have %v cached files, want %v", got, want)
		}
	})
}

// TestGuessesYieldToReaders begins to read a dataset that needs the room of the guesses.
func TestGuessesYieldToReaders(t *testing.T) {
	for _, tc := range []struct {
		pause  time.Duration
		epochs int
	}{{0, 2}, {10 * time.Minute, 1}} {
		synctest.Test(t, func(t *testing.T) {
			c, hot := cacheOfSmallFiles(), smallFiles(1, 400)
			smallFiles(2, 100).guess(t, c)
			time.Sleep(tc.pause)
			for epoch := range tc.epochs {
				hot.epoch(c, epoch)
			}
			if got := hot.cached(c); got != hot.files {
				t.Errorf("%+v: %d files are cached", tc, got)
			}
		})
	}
}

func TestGuessesShareBudgetWithReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, guessed := cacheOfSmallFiles(), smallFiles(2, 100)
		for blob := range cluster.BlobID(170) {
			c.Prefetch(Key{1, blob}, Block, 0, Block, false, noLoad, inline)
		}
		if got := guessed.guess(t, c); got != 30 {
			t.Errorf("%d guesses are cached beside read-ahead, want 30", got)
		}
		time.Sleep(10 * time.Minute)
		if got := smallFiles(3, 100).guess(t, c); got != 100 {
			t.Errorf("%d guesses are cached beside abandoned read-ahead, want 100", got)
		}
	})
}

// TestGuessKeepsPackedFiles guesses the frame of packed files that are being read.
func TestGuessKeepsPackedFiles(t *testing.T) {
	c, hot := cacheOfSmallFiles(), dataset{group: 1, files: 8, perBlob: 8, fileSize: Block}
	hot.epoch(c, 0)
	hot.epoch(c, 1)
	dataset{group: 1, files: 1, perBlob: 1, fileSize: 8 * Block}.guess(t, c)
	smallFiles(2, 100).guess(t, c)
	if got := hot.epoch(c, 2); got != 1 {
		t.Errorf("got a hit rate of %.2f, want 1", got)
	}
}

// write offers the files of a dataset with one file in each blob as written, and returns how many of them are cached.
func (d dataset) write(c *Cache) int {
	data := [][]byte{make([]byte, d.fileSize)}
	for file := range d.files {
		c.KeepWritten(Key{d.group, cluster.BlobID(file)}, d.fileSize, data)
	}
	return d.cached(c)
}

// TestCheckpointKeepsDataset writes a checkpoint that is larger than the cache, between two epochs.
func TestCheckpointKeepsDataset(t *testing.T) {
	for _, tc := range []struct {
		files, epochs, guesses int
		pause                  time.Duration
		wantWritten            int
	}{
		{wantWritten: 100},
		{files: 250, epochs: 3, wantWritten: 100},
		{files: 370, epochs: 1, wantWritten: 30},
		{files: 400, epochs: 2, pause: time.Hour},
		{guesses: 70, wantWritten: 30},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, hot, guessed := cacheOfSmallFiles(), smallFiles(1, tc.files), smallFiles(2, tc.guesses)
			for epoch := range tc.epochs {
				hot.epoch(c, epoch)
			}
			guessed.guess(t, c)
			time.Sleep(tc.pause)
			written := smallFiles(3, 1000).write(c)
			if got, want := [3]int{hot.cached(c), guessed.cached(c), written}, [3]int{tc.files, tc.guesses, tc.wantWritten}; got != want {
				t.Errorf("%+v: %v files are cached, want %v", tc, got, want)
			}
		})
	}
}

func TestWrittenDataYields(t *testing.T) {
	c := cacheOfSmallFiles()
	smallFiles(1, 100).write(c)
	if got := smallFiles(2, 100).guess(t, c); got != 100 {
		t.Errorf("%d guessed files are cached", got)
	}

	c, hot := cacheOfSmallFiles(), smallFiles(3, 400)
	smallFiles(1, 100).write(c)
	hot.epoch(c, 0)
	if got := hot.cached(c); got != hot.files {
		t.Errorf("%d files of the first epoch are cached", got)
	}
}

// TestWritesReplaceUnreadData fills the cache with a scan, and then writes three times.
func TestWritesReplaceUnreadData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, first := cacheOfSmallFiles(), smallFiles(2, 100)
		smallFiles(1, 400).epoch(c, 0)
		time.Sleep(10 * time.Minute)
		if got := first.write(c); got != 100 {
			t.Errorf("%d written files have replaced the scan", got)
		}
		if got := smallFiles(3, 100).write(c); got != 0 {
			t.Errorf("%d written files have replaced those of the same moment", got)
		}
		time.Sleep(10 * time.Second)
		later := smallFiles(4, 100)
		later.write(c)
		if got := later.epoch(c, 0); got != 1 || first.cached(c) != 0 {
			t.Errorf("later writes have a hit rate of %.2f, and %d earlier ones are cached", got, first.cached(c))
		}
	})
}

// TestOnlyReadersMakeWritesWorthCopying writes 100 MiB at a time, and reads it only in two of the rounds.
func TestOnlyReadersMakeWritesWorthCopying(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(0, nil)
		c.Resize(1 << 30) // one shard
		for i, round := range []struct {
			wantCopied int
			read       bool
		}{{3, false}, {3, true}, {15, true}, {31, false}, {16, false}, {8, false}, {4, false}, {3, false}} {
			d := dataset{group: cluster.GroupID(i), files: 100, perBlob: 1, fileSize: Frame}
			if got := d.write(c); got != round.wantCopied {
				t.Errorf("round %d: %d MiB were copied, want %d", i, got, round.wantCopied)
			}
			if round.read {
				d.epoch(c, 0)
			}
			for file := range d.files {
				c.Drop(Key{d.group, cluster.BlobID(file)}, Frame)
			}
		}
	})
}
