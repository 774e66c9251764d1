//go:build !linux || race

package quickio

import (
	"syscall"
)

// These functions use package syscall, so that the race detector orders them with package net's calls.

func read(fd uintptr, p []byte) (int, error) { return syscall.Read(int(fd), p) }

// Writev writes to a non-blocking socket. It returns the bytes written, and ignores errors.
func Writev(fd uintptr, segs [][]byte) (written int) {
	for _, s := range segs {
		n, _ := syscall.Write(int(fd), s)
		if written += max(n, 0); n < len(s) {
			break
		}
	}
	return written
}
