package vfs

import (
	"math/rand/v2"
	"testing"
)

func TestStreamDetection(t *testing.T) {
	const reads = 4096
	rng := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct {
		name       string
		blocks     uint64
		block      func(i uint64) uint64
		sequential bool
	}{
		{"in order", reads, func(i uint64) uint64 { return i }, true},
		{"reordered", reads, func(i uint64) uint64 { return i ^ 5 }, true},
		{"eight readers", reads, func(i uint64) uint64 { return i%8*(reads/8) + i/8 }, true},
		{"several epochs", 64, func(i uint64) uint64 { return i % 64 }, true},
		{"random", 1024, func(uint64) uint64 { return rng.Uint64N(1024) }, false},
		{"strided", 2 * reads, func(i uint64) uint64 { return 2 * i }, false},
		{"hot blocks", reads, func(i uint64) uint64 { return 50 + i%2*3 }, false},
	} {
		for _, n := range []uint64{4 << 10, 1 << 20} {
			var table streamTable
			var ahead uint64
			for i := range uint64(reads) {
				off := c.block(i) * n
				p := table.advance(1, window{bytes: 8 << 20, shared: 1 << 30}, off, off+n, c.blocks*n)
				ahead += p.to - p.from
			}
			if percent := 100 * ahead / (reads * n); c.sequential && percent < 90 || !c.sequential && percent > 5 {
				t.Errorf("%s, %d bytes each: read-ahead is %d%% of the reads; want sequential=%v", c.name, n, percent, c.sequential)
			}
		}
	}
}
