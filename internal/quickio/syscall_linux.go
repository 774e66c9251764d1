//go:build !race

package quickio

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

func read(fd uintptr, p []byte) (int, error) {
	n, _, errno := unix.RawSyscall(unix.SYS_READ, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// Writev writes to a non-blocking socket. It returns the bytes written: 0 after an error.
func Writev(fd uintptr, segs [][]byte) int {
	var iov [64]unix.Iovec
	segs = segs[:min(len(segs), len(iov))]
	for i, s := range segs {
		iov[i].Base = unsafe.SliceData(s)
		iov[i].SetLen(len(s))
	}
	n, _, errno := unix.RawSyscall(unix.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&iov)), uintptr(len(segs)))
	if errno != 0 {
		return 0
	}
	return int(n)
}
