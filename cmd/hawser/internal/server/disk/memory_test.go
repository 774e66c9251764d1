package disk

import (
	"testing"
	"testing/fstest"
)

// TestIndexCacheSize checks that the caches follow the machine's memory or a lower limit of a control
// group, within their bounds.
func TestIndexCacheSize(t *testing.T) {
	unit := fstest.MapFS{
		"proc/self/cgroup": {Data: []byte("0::/system.slice/hawser.service\n")},
		"sys/fs/cgroup/system.slice/hawser.service/memory.max": {Data: []byte("max\n")},
		"sys/fs/cgroup/system.slice/memory.max":                {Data: []byte("17179869184\n")},
	}
	container := fstest.MapFS{"sys/fs/cgroup/memory.max": {Data: []byte("1073741824\n")}}
	for name, c := range map[string]struct {
		root  fstest.MapFS
		disks int
		want  int64
	}{
		"no limit":  {nil, 8, 512 << 20},
		"one disk":  {nil, 1, 1 << 30},
		"unit":      {unit, 2, 64 << 20},
		"container": {container, 1, 32 << 20},
	} {
		if got := indexCacheSize(withinCgroup(c.root, 512<<30), c.disks); got != c.want {
			t.Errorf("%s: got %d bytes, want %d", name, got, c.want)
		}
	}
}
