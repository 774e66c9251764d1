package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/conf"
)

// ClassOf returns the class of the disk that a folder is on: what the configuration
// says, or what the kernel does.
func ClassOf(c conf.Config, folder string) cluster.DiskClass {
	if s := c.Node.DiskClass(folder); s != "" {
		class, _ := cluster.ParseDiskClass(s) // Load takes no others
		return class
	}
	return detectClass("/sys/dev/block", folder)
}

// detectClass asks the kernel, in its folder of block devices by number, whether a
// disk rotates. AnyDisk: it does not say, as of file systems that are on no disk, or
// on several.
func detectClass(devices, folder string) cluster.DiskClass {
	info, err := os.Stat(folder)
	if err != nil {
		return cluster.AnyDisk
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return cluster.AnyDisk
	}
	number := fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	dir, err := filepath.EvalSymlinks(filepath.Join(devices, number))
	if err != nil {
		return cluster.AnyDisk
	}
	// A partition has none of its own, and is in its disk's folder.
	for _, at := range []string{dir, filepath.Dir(dir)} {
		text, err := os.ReadFile(filepath.Join(at, "queue", "rotational"))
		if err != nil {
			continue
		}
		switch strings.TrimSpace(string(text)) {
		case "0":
			return cluster.SSD
		case "1":
			return cluster.HDD
		}
		break
	}
	return cluster.AnyDisk
}
