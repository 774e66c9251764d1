//go:build !linux || race

package oncrpc

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// These functions use ordinary system calls, whose effects the race detector can see.

func quickRead(fd uintptr, p []byte) (int, error) { return syscall.Read(int(fd), p) }

func quickWrite(fd uintptr, segs [][]byte) int {
	n, _ := unix.Writev(int(fd), segs)
	return max(n, 0)
}
