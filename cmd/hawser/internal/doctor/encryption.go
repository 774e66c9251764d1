package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
)

// reviewEncryption notes the directories that are not on dm-crypt, which LUKS uses.
func reviewEncryption(dirs []directory) (f findings) {
	var plain []string
	for _, d := range dirs {
		if d.err == nil && !d.encrypted {
			plain = append(plain, d.String())
		}
	}
	if len(plain) > 0 {
		f.add(Note, "encryption", "no LUKS encryption was found under %s: whoever gets such a disk can read it", strings.Join(plain, ", ")).
			fix("unless the hardware or the provider encrypts them, put them on LUKS: see docs/security.md#local-disks")
	} else if slices.ContainsFunc(dirs, func(d directory) bool { return d.encrypted }) {
		f.add(OK, "encryption", "the node's directories are on dm-crypt")
	}
	return f
}

// onDMCrypt reports whether the file system of dir, which has the given device number, is encrypted.
func onDMCrypt(dir string, device uint64) bool {
	if unix.Major(device) == 0 {
		table, _ := mounts.Read() // an unreadable table is empty
		source, ok := table.SourceDevice(dir)
		if !ok {
			return false
		}
		device = source
	}
	return encryptedDevice(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
}

// encryptedDevice reports whether a block device's directory in sysfs is that of dm-crypt, or
// of a device, such as an LVM volume or a RAID array, that lies only on encrypted ones.
func encryptedDevice(dir string) bool {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return false
	}
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir)
	}
	// cryptsetup gives devices that only check integrity a prefix of CRYPT- too.
	uuid, _ := os.ReadFile(filepath.Join(dir, "dm", "uuid"))
	if strings.HasPrefix(string(uuid), "CRYPT-LUKS") || strings.HasPrefix(string(uuid), "CRYPT-PLAIN") {
		return true
	}
	below, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	return len(below) > 0 && !slices.ContainsFunc(below, func(e os.DirEntry) bool { return !encryptedDevice(filepath.Join(dir, "slaves", e.Name())) })
}
