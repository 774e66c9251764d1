package blobcache

import "sync"

// buffers pools the memory of evicted frames, indexed by size in blocks.
var buffers [Frame/Block + 1]sync.Pool

// bufferSize returns the memory that a buffer of n bytes occupies.
func bufferSize(n uint32) uint32 {
	if n > 32<<10 { // the Go allocator uses whole 8 KiB pages from here on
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
	return make([]byte, n, size)
}

func putBuffer(b []byte) { buffers[cap(b)/Block].Put(&b) }
