// Package memlimit finds out how much memory this process may use.
package memlimit

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Bytes returns the machine's memory, or the smallest limit of the process's control group and of
// its ancestors if that is lower. Containers and systemd's MemoryMax= and MemoryHigh= set such limits.
func Bytes() uint64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // fails only for invalid arguments
	root := os.DirFS("/")
	return withinCgroup(root, withinMeminfo(root, uint64(info.Totalram)*uint64(info.Unit)))
}

// withinMeminfo lowers memory to the total in /proc/meminfo. Only that file shows the limit of an LXC container:
// sysinfo(2) gives the host's memory, and the control group with the limit may be above the container's root.
func withinMeminfo(root fs.FS, memory uint64) uint64 {
	text, _ := fs.ReadFile(root, "proc/meminfo") // a missing file is no limit
	var kibibytes uint64
	if _, err := fmt.Sscanf(string(text), "MemTotal: %d kB", &kibibytes); err != nil || kibibytes == 0 {
		return memory
	}
	return min(memory, kibibytes<<10)
}

// A hierarchy is where a version of control groups has its memory limits.
type hierarchy struct {
	controller string // as listed in /proc/self/cgroup
	mount      string
	limit      string // the name of the file
}

var hierarchies = []hierarchy{
	{"", "sys/fs/cgroup", "memory.max"},
	{"", "sys/fs/cgroup", "memory.high"},
	{"memory", "sys/fs/cgroup/memory", "memory.limit_in_bytes"},
}

// withinCgroup lowers memory to the limits on the path from the process's control group to the root.
// A container may have its own group mounted as the root, and the other directories are then missing.
func withinCgroup(root fs.FS, memory uint64) uint64 {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // without it, only the root's limit applies
	for _, h := range hierarchies {
		for group := h.groupIn(string(groups)); ; group = path.Dir(group) {
			text, _ := fs.ReadFile(root, path.Join(h.mount, group, h.limit)) // a missing file is no limit, and neither is "max"
			if limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
				memory = min(memory, limit)
			}
			if group == "/" {
				break
			}
		}
	}
	return memory
}

// groupIn returns the absolute path of the process's group, from lines of the form ID:CONTROLLERS:PATH.
func (h hierarchy) groupIn(groups string) string {
	for line := range strings.Lines(groups) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 && slices.Contains(strings.Split(fields[1], ","), h.controller) {
			return path.Join("/", fields[2])
		}
	}
	return "/"
}
