package disk

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/datastore/segment"
)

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

// usableMemory returns the bytes of memory that this process may use, or 0 if that is unknown.
func usableMemory() uint64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return withinCgroup(os.DirFS("/"), uint64(info.Totalram)*uint64(info.Unit))
}

// withinCgroup lowers memory to the limits of the process's control group and of its ancestors.
func withinCgroup(root fs.FS, memory uint64) uint64 {
	limits := []string{"sys/fs/cgroup/memory.max", "sys/fs/cgroup/memory/memory.limit_in_bytes"} // in a container
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")                                           // without it, only those two apply
	for line := range strings.Lines(string(groups)) {
		if group, ok := strings.CutPrefix(strings.TrimSpace(line), "0::/"); ok {
			for ; group != "" && group != "." && group != "/"; group = path.Dir(group) {
				limits = append(limits, path.Join("sys/fs/cgroup", group, "memory.max"))
			}
		}
	}
	for _, name := range limits {
		text, _ := fs.ReadFile(root, name) // a missing file is no limit, and neither is "max"
		if limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
			memory = min(memory, limit)
		}
	}
	return memory
}
