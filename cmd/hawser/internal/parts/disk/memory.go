package disk

import "github.com/hawserfs/hawser/datastore/segment"

const (
	// indexShare divides the memory: the index caches of all disks together take 1/indexShare.
	indexShare    = 128
	maxIndexCache = 1 << 30
)

// indexCacheSize returns the bytes of one store's index cache, on a node with that many disks.
func indexCacheSize(memory uint64, disks int) int64 {
	share := memory / indexShare / uint64(max(1, disks))
	return int64(min(max(share, segment.DefaultIndexCache), maxIndexCache))
}
