package disk

import "testing"

// TestIndexCacheSize checks that the caches follow the usable memory, within their bounds.
func TestIndexCacheSize(t *testing.T) {
	for _, c := range []struct {
		memory uint64
		disks  int
		want   int64
	}{{512 << 30, 8, 512 << 20}, {512 << 30, 1, 1 << 30}, {16 << 30, 2, 64 << 20}, {1 << 30, 1, 32 << 20}} {
		if got := indexCacheSize(c.memory, c.disks); got != c.want {
			t.Errorf("%+v: got %d bytes", c, got)
		}
	}
}
