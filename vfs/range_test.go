package vfs_test

import (
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
)

// TestSeekInDenseFile counts the records that the search for a hole reads, before and after the file gets a hole.
func TestSeekInDenseFile(t *testing.T) {
	testtier.Mutation(t)
	bubble.Test(t, func(t *testing.T) {
		const extents, extent = 100, 20 << 10
		e := newEnv(t, strict, func(*vfs.Config) {})
		f := e.create("f")
		for i := range uint64(extents) {
			e.write(f, i*extent, make([]byte, extent))
		}
		seek := func() int64 {
			var records atomic.Int64
			defer mutation.CountRecords(&records)()
			hole, err := e.Seek(req(), f, 0, vfs.SeekHole)
			e.wantErrno(err, cluster.OK)
			if hole != extents*extent {
				t.Errorf("the hole is at %d, want %d", hole, extents*extent)
			}
			return records.Load()
		}
		dense := seek()
		e.write(f, 2*extents*extent, []byte("x"))
		if sparse := seek(); dense >= extents || sparse < extents {
			t.Errorf("read %d records without a hole and %d with one, for %d extents", dense, sparse, extents)
		}
	})
}
