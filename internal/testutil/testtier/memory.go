package testtier

import (
	"os"

	"golang.org/x/sys/unix"
)

// TempInMemory makes the test program keep its temporary files in memory, if there is
// room. Call it from the TestMain of a package that syncs often but does not test disks.
func TempInMemory() {
	const shm = "/dev/shm"
	var fs unix.Statfs_t
	if unix.Statfs(shm, &fs) == nil && fs.Bavail*uint64(fs.Bsize) >= 8<<30 && unix.Access(shm, unix.W_OK) == nil {
		_ = os.Setenv("TMPDIR", shm) // fails only for an invalid name
	}
}
