package conf

import (
	"slices"
	"testing"
)

// TestDefaultsFitMemory loads a configuration that sets only cache.disk_size, under several memory limits.
// The other sizes must shrink or grow in proportion and stay valid, and cache.disk_size must stay as it was set.
func TestDefaultsFitMemory(t *testing.T) {
	const mib = 1 << 20
	for memory, want := range map[uint64][]Size{
		1 << 50:  {64 << 30, 32 << 30, 512 * mib, 1024 * mib, 300 * mib},
		64 << 30: {4 << 30, 2 << 30, 512 * mib, 1024 * mib, 300 * mib},
		9 << 30:  {576 * mib, 288 * mib, 512 * mib, 1024 * mib, 300 * mib},
		6 << 30:  {512 * mib, 256 * mib, 512 * mib, 1024 * mib, 300 * mib},
		1 << 30:  {128 * mib, 64 * mib, 128 * mib, 256 * mib, 300 * mib},
		32 * mib: {16 * mib, 16 * mib, 16 * mib, 16 * mib, 300 * mib},
	} {
		c, _, err := loadFor(memory, "", []string{"node.name=n1", "cache.disk_size=300MiB"})
		got := []Size{c.Cache.Data, c.Cache.Metadata, c.Cache.DiskIndex, c.NFS.MaxRequestMem, c.Cache.DiskSize}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("with %d MiB: got %v and %v, want %v", memory/mib, got, err, want)
		}
	}
}

// TestSetCacheDoesNotGrow sets cache.data to the size in Default, on a large machine. Only the other cache may grow.
func TestSetCacheDoesNotGrow(t *testing.T) {
	c, _, err := loadFor(64<<30, "", []string{"node.name=n1", "cache.data=512MiB"})
	if err != nil {
		t.Fatal(err)
	}
	if c.Cache.Data != 512<<20 || c.Cache.Metadata != 2<<30 {
		t.Errorf("cache.data is %v and cache.metadata is %v", c.Cache.Data, c.Cache.Metadata)
	}
}
