package disk

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/conf"
)

// ClassOf returns the class of the disk that holds a directory, from the configuration or else
// from the kernel.
func ClassOf(c conf.Config, folder string) cluster.DiskClass {
	if s := c.Node.DiskClass(folder); s != "" {
		class, _ := cluster.ParseDiskClass(s) // conf.Load has validated it
		return class
	}
	return detectClass(sysDevices, folder)
}

// detectClass reads from the sysfs directory devices whether a directory's disk rotates. It
// returns AnyDisk if the kernel does not say, as for a file system on no disk or on several.
func detectClass(devices, folder string) cluster.DiskClass {
	dir := deviceDir(devices, folder)
	if dir == "" {
		return cluster.AnyDisk
	}
	// A partition has no queue directory; its parent, the whole disk, has.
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
