package memlimit

import (
	"testing"
	"testing/fstest"
)

// TestWithinCgroup reads the files of several kinds of hosts with 1000 bytes of memory. The result must
// be the smallest limit on the path of the process's own group.
func TestWithinCgroup(t *testing.T) {
	const groups, v2, v1 = "proc/self/cgroup", "sys/fs/cgroup/", "sys/fs/cgroup/memory/"
	for name, c := range map[string]struct {
		files map[string]string
		want  uint64
	}{
		"no control groups": {nil, 1000},
		"v2 container":      {map[string]string{groups: "0::/", v2 + "memory.max": "100"}, 100},
		"v2 unit": {map[string]string{
			groups: "0::/slice/unit", v2 + "slice/unit/memory.max": "200", v2 + "slice/memory.max": "max", v2 + "other/memory.max": "1",
		}, 200},
		"v2 slice": {map[string]string{groups: "0::/slice/unit", v2 + "slice/unit/memory.max": "400", v2 + "slice/memory.max": "300"}, 300},
		"v2 high":  {map[string]string{groups: "0::/unit", v2 + "unit/memory.max": "400", v2 + "unit/memory.high": "350"}, 350},
		"v1 unit": {map[string]string{
			groups:                                 "5:cpu:/other\n4:blkio,memory:/slice/a:b\n1:name=systemd:/other\n0::/other",
			v1 + "slice/a:b/memory.limit_in_bytes": "500", v1 + "other/memory.limit_in_bytes": "1",
			v1 + "memory.limit_in_bytes": "9223372036854771712",
		}, 500},
		"v1 container":      {map[string]string{groups: "4:memory:/docker/id", v1 + "memory.limit_in_bytes": "600"}, 600},
		"above the machine": {map[string]string{groups: "0::/../outside", v2 + "memory.max": "2000"}, 1000},
	} {
		root := fstest.MapFS{}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := withinCgroup(root, 1000); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

// TestWithinMeminfo checks that a container's total counts on a host with 1 GiB, and that a useless file does not.
func TestWithinMeminfo(t *testing.T) {
	const host = 1 << 30
	for text, want := range map[string]uint64{
		"MemTotal:         786432 kB\nMemFree:            1024 kB\n": 768 << 20,
		"MemTotal:        2097152 kB\n":                              host,
		"MemTotal:              0 kB\n":                              host,
		"":                                                           host,
	} {
		if got := withinMeminfo(fstest.MapFS{"proc/meminfo": {Data: []byte(text)}}, host); got != want {
			t.Errorf("%q: got %d, want %d", text, got, want)
		}
	}
}
