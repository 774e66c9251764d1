package kclient

import (
	"strconv"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

var guestsStarted atomic.Uint32

// nextCPU picks the processor to pin a guest to, in rotation. A guest's kernel and its
// processes take turns at every system call and page fault, which costs much less on
// one processor than across two.
func nextCPU() (string, error) {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return "", err
	}
	var cpus []int
	for cpu := 0; len(cpus) < allowed.Count(); cpu++ {
		if allowed.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}
	return strconv.Itoa(cpus[int(guestsStarted.Add(1))%len(cpus)]), nil
}

// memoryDir returns the directory for the file that backs a guest's memory. On a disk,
// its writeback delays the servers' syncs, so a large enough tmpfs is preferred.
func memoryDir(fallback string) string {
	const shm, enough = "/dev/shm", 10 << 30
	var fs unix.Statfs_t
	if unix.Statfs(shm, &fs) != nil || fs.Flags&unix.ST_NOEXEC != 0 || fs.Bavail*uint64(fs.Bsize) < enough {
		return fallback
	}
	return shm
}
