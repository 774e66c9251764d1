package diskcache

import (
	"math/bits"
	"sync"
)

// buffers holds unused buffers by the logarithm of their capacity.
var buffers [32]sync.Pool

func sizeClass(n int) int { return bits.Len(uint(max(n, block) - 1)) }

func bufferSize(n int) int64 { return 1 << sizeClass(n) }

func getBuffer(n int) []byte {
	if b, ok := buffers[sizeClass(n)].Get().(*[]byte); ok {
		return (*b)[:n]
	}
	return make([]byte, n, bufferSize(n))
}

func putBuffer(b []byte) { buffers[sizeClass(cap(b))].Put(&b) }
