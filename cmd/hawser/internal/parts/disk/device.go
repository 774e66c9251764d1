package disk

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
)

// sysDevices is the directory of sysfs that lists the block devices by number.
const sysDevices = "/sys/dev/block"

// maxSerial bounds the serial numbers of a store, which travel in every heartbeat, in bytes.
const maxSerial = 128

// deviceDir returns the directory below devices that describes the block device of a directory, or "".
func deviceDir(devices, folder string) string {
	var st unix.Stat_t
	if unix.Stat(folder, &st) != nil {
		return ""
	}
	dir, _ := filepath.EvalSymlinks(filepath.Join(devices, deviceNumber(st.Dev)))
	return dir
}

func deviceNumber(dev uint64) string { return fmt.Sprintf("%d:%d", unix.Major(dev), unix.Minor(dev)) }

// identifyFileSystem returns a directory's member.StoreReport.FileSystem. Device numbers repeat on other machines, and
// UUIDs on cloned disks, so it hashes the number with the id of the running kernel.
func identifyFileSystem(folder string) uint64 {
	table, _ := mounts.Read()                // an unreadable table is empty
	device, ok := table.SourceDevice(folder) // the subvolumes of Btrfs have numbers of their own, but share their space
	if !ok {
		device = fileSystemOf(folder)
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || device == 0 {
		return 0
	}
	sum := fnv.New64a()
	fmt.Fprint(sum, string(boot), device)
	return sum.Sum64()
}

// DeviceOf returns what the kernel says about the hardware of a directory.
func DeviceOf(folder string) member.StoreDevice { return detectDevice(sysDevices, folder) }

// detectDevice returns what the sysfs directory devices says about the hardware of a directory.
func detectDevice(devices, folder string) member.StoreDevice {
	dir := deviceDir(devices, folder)
	if dir == "" {
		table, _ := mounts.Read() // an unreadable table is empty
		if source, ok := table.SourceDevice(folder); ok {
			dir, _ = filepath.EvalSymlinks(filepath.Join(devices, deviceNumber(source)))
		}
	}
	if dir == "" {
		return member.StoreDevice{}
	}
	name := filepath.Base(dir)
	if mapped := readAttribute(dir, "dm/name"); mapped != "" {
		name = "mapper/" + mapped
	}
	serials := serialsUnder(dir)
	slices.Sort(serials)
	list := strings.Join(slices.Compact(serials), ",")
	if len(list) > maxSerial {
		list = list[:maxSerial-3] + "..."
	}
	return member.StoreDevice{Device: "/dev/" + name, Serial: list}
}

// serialsUnder returns the serial number of a disk or of a partition's disk, or those of the disks
// under a device such as LUKS, LVM or RAID.
func serialsUnder(dir string) (serials []string) {
	if readAttribute(dir, "partition") != "" {
		dir = filepath.Dir(dir)
	}
	for _, name := range []string{"serial", "device/serial"} { // virtio; NVMe
		if serial := readAttribute(dir, name); serial != "" {
			return []string{serial}
		}
	}
	// SCSI and SATA disks have the page Unit Serial Number, whose header takes four bytes.
	if page, _ := os.ReadFile(filepath.Join(dir, "device", "vpd_pg80")); len(page) > 4 {
		return []string{printable(page[4:])}
	}
	below, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	for _, e := range below {
		if lower, err := filepath.EvalSymlinks(filepath.Join(dir, "slaves", e.Name())); err == nil {
			serials = append(serials, serialsUnder(lower)...)
		}
	}
	return serials
}

// readAttribute returns the text of a file in sysfs, or "".
func readAttribute(dir, name string) string {
	text, _ := os.ReadFile(filepath.Join(dir, name))
	return printable(text)
}

// printable drops everything but visible ASCII, such as padding.
func printable(text []byte) string {
	return string(bytes.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return -1
		}
		return r
	}, text))
}
