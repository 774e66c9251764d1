package disk

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster/member"
)

// TestDetectDevice reads the name and the serial numbers of each kind of device from a copy of sysfs.
func TestDetectDevice(t *testing.T) {
	sys, folder := t.TempDir(), t.TempDir()
	var st unix.Stat_t
	err := unix.Stat(folder, &st)
	for name, text := range map[string]string{
		"vda/serial": "V1", "nvme0n1/device/serial": "N1      \n", "sda/device/vpd_pg80": "\x00\x80\x00\x41    S1\x00", "sda/sda1/partition": "1\n",
		"dm-0/dm/name": "vault\n", "dm-0/slaves/.keep": "", "loop0/size": "0\n", "vdb/serial": strings.Repeat("x", 500),
	} {
		file := filepath.Join(sys, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600))
	}
	for _, lower := range []string{"sda/sda1", "nvme0n1"} {
		err = errors.Join(err, os.Symlink(filepath.Join(sys, lower), filepath.Join(sys, "dm-0/slaves", filepath.Base(lower))))
	}
	if err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]member.StoreDevice{
		"vda":      {Device: "/dev/vda", Serial: "V1"},
		"nvme0n1":  {Device: "/dev/nvme0n1", Serial: "N1"},
		"sda/sda1": {Device: "/dev/sda1", Serial: "S1"},
		"dm-0":     {Device: "/dev/mapper/vault", Serial: "N1,S1"},
		"loop0":    {Device: "/dev/loop0"},
		"vdb":      {Device: "/dev/vdb", Serial: strings.Repeat("x", maxSerial-3) + "..."},
		"absent":   {},
	} {
		devices := t.TempDir()
		if err := os.Symlink(filepath.Join(sys, dir), filepath.Join(devices, deviceNumber(st.Dev))); err != nil {
			t.Fatal(err)
		}
		if got := detectDevice(devices, folder); got != want {
			t.Errorf("%s: got %+v, want %+v", dir, got, want)
		}
	}
}

func TestIdentifyFileSystem(t *testing.T) {
	first, second, other := identifyFileSystem(t.TempDir()), identifyFileSystem(t.TempDir()), identifyFileSystem("/proc")
	if first == 0 || first != second {
		t.Errorf("two directories of one file system have the identities %d and %d", first, second)
	}
	if other == first {
		t.Errorf("two file systems have the identity %d", first)
	}
}
