package blobcache

import "sync"

// maxSmallObject is the size in bytes above which the Go allocator gives an object whole 8 KiB pages.
const maxSmallObject = 32 << 10

// buffers pools the memory of evicted frames, indexed by size in blocks.
var buffers [Frame/Block + 1]sync.Pool

// bufferSize returns the memory that a buffer of n bytes occupies.
func bufferSize(n uint32) uint32 {
	if n > maxSmallObject {
		return roundUp(n, 8<<10)
	}
	return roundUp(n, Block)
}

func roundUp(n, unit uint32) uint32 { return (n + unit - 1) / unit * unit }

func getBuffer(n uint32) []byte {
	size := bufferSize(n)
	if b, ok := buffers[size/Block].Get().(*[]byte); ok {
		return (*b)[:n]
	}
	b := make([]byte, n, size)
	if size > maxSmallObject {
		top.cover(b)
	}
	return b
}

func putBuffer(b []byte) { buffers[cap(b)/Block].Put(&b) }
