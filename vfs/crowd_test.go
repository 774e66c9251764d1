package vfs

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// readParts lets readers read their own parts of one file by turns, each in the given order of blocks.
// It returns the share of the reads that had been read ahead, and the most bytes that were ahead at a time.
func readParts(w window, readers uint64, order func(i uint64) uint64) (percent, peak uint64) {
	const n, blocks = 128 << 10, 48
	var table streamTable
	ahead := make([]bool, readers*blocks)
	var hits, pending uint64
	for i := range uint64(blocks) {
		for reader := range readers {
			block := reader*blocks + order(i)
			if ahead[block] {
				hits, pending = hits+1, pending-n
			}
			ahead[block] = true // read-ahead skips what is cached
			p := table.advance(1, w, block*n, (block+1)*n, readers*blocks*n)
			for b := p.from / n; b*n < p.to; b++ {
				if !ahead[b] {
					ahead[b], pending = true, pending+n
				}
			}
			peak = max(peak, pending)
		}
	}
	return 100 * hits / (readers * blocks), peak
}

// TestCrowdKeepsReadAhead has more and more readers read their own parts of one file, in order or
// nearly so. Most of their reads must have been read ahead.
func TestCrowdKeepsReadAhead(t *testing.T) {
	for name, order := range map[string]func(uint64) uint64{
		"in order":  func(i uint64) uint64 { return i },
		"reordered": func(i uint64) uint64 { return i ^ 1 },
	} {
		for _, readers := range []uint64{8, 9, 32, 65, 1000, 5000} {
			if percent, _ := readParts(window{bytes: 8 << 20, shared: 1 << 40}, readers, order); percent < 85 {
				t.Errorf("%d readers, %s: %d%% of the reads were read ahead", readers, name, percent)
			}
		}
	}
}

// TestCrowdSharesCache has 500 readers whose full windows would exceed the cache many times. They must
// still get read-ahead, but no more than fits.
func TestCrowdSharesCache(t *testing.T) {
	w := window{bytes: 8 << 20, shared: 256 << 20}
	percent, peak := readParts(w, 500, func(i uint64) uint64 { return i })
	if percent < 85 || peak > w.shared*5/4 {
		t.Errorf("%d%% of the reads were read ahead, with up to %d MiB at a time", percent, peak>>20)
	}
}

// TestRandomReadsAreNoCrowd reads files of several sizes at random, until the table of parked streams is
// dense or full. Hardly anything may be read ahead, and the table must stay within its bound.
func TestRandomReadsAreNoCrowd(t *testing.T) {
	const n, reads = 128 << 10, 3 * maxParked
	rng := rand.New(rand.NewPCG(1, 2))
	for _, blocks := range []uint64{1 << 11, 1 << 14, 1 << 30} {
		var table streamTable
		var ahead uint64
		for range reads {
			off := rng.Uint64N(blocks) * n
			p := table.advance(1, window{bytes: 8 << 20, shared: 1 << 40}, off, off+n, blocks*n)
			ahead += p.to - p.from
		}
		parked := 0
		for part := range table.parked.shards.each() {
			parked += len(*part)
		}
		if percent := 100 * ahead / (reads * n); percent > 2 || parked > maxParked {
			t.Errorf("%d blocks: read-ahead is %d%% of the reads, and %d streams are parked", blocks, percent, parked)
		}
	}
}

// TestConcurrentCrowdLosesNoStream has more goroutines than fileStreams read their own parts of one file. A
// read that fell between the recent streams and the parked ones would begin a further stream.
func TestConcurrentCrowdLosesNoStream(t *testing.T) {
	const readers, n, reads, part = fileStreams + 1, 128 << 10, 5000, 1 << 30
	var table streamTable
	var turn atomic.Uint64
	var wg sync.WaitGroup
	for reader := range uint64(readers) {
		wg.Go(func() {
			for i := range uint64(reads) {
				for turn.Load() < i*readers+reader {
					runtime.Gosched()
				}
				turn.Add(1) // the next reader has the stream that this read displaces
				off := reader*part + i*n
				table.advance(1, window{bytes: 8 << 20, shared: 1 << 40}, off, off+n, readers*part)
			}
		})
	}
	wg.Wait()
	streams := fileStreams
	for part := range table.parked.shards.each() {
		streams += len(*part)
	}
	if streams != readers {
		t.Errorf("%d readers have %d streams", readers, streams)
	}
}

// BenchmarkAdvance has all processors read one file in blocks of 4 KiB.
func BenchmarkAdvance(b *testing.B) {
	const n = 4 << 10
	w := window{bytes: 8 << 20, shared: 1 << 40}
	for name, size := range map[string]uint64{"random in 1 GiB": 1 << 30, "random in 1 TiB": 1 << 40} {
		b.Run(name, func(b *testing.B) {
			var table streamTable
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					off := rand.Uint64N(size/n) * n
					table.advance(1, w, off, off+n, size)
				}
			})
		})
	}
	b.Run("in order", func(b *testing.B) {
		var table streamTable
		for off := uint64(0); b.Loop(); off += n {
			table.advance(1, w, off, off+n, 1<<50)
		}
	})
}
