package doctor

import (
	"context"

	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
	"github.com/hawserfs/hawser/conf"
)

// MeasureDisk measures the disk of one of a server's directories, unless that disk is nearly full.
// It abandons a disk that hangs.
func MeasureDisk(ctx context.Context, c conf.Config, dir string, bytes int64) (speedtest.DiskSpeed, error) {
	ctx, cancel := context.WithCancel(ctx) // an abandoned test makes no further request
	defer cancel()
	return bounded(ctx, func() (speedtest.DiskSpeed, error) {
		return speedtest.Disk(ctx, dir, bytes, func(size uint64) uint64 { return spaceToKeep(c, size) })
	})
}

// spaceToKeep returns the free bytes with which reviewSpace accepts a file system of some size, both
// for node.data and for a data disk. One file system can have both.
func spaceToKeep(c conf.Config, size uint64) uint64 {
	reserve := uint64(c.Store.Reserve)
	aboveHighWater := (size - min(size, reserve)) / 100 * uint64(100-c.Store.HighWater)
	return max(minDataFree, reserve+aboveHighWater+1)
}
