package oncrpc

import "sync"

// A buffer is pooled memory for one record.
type buffer struct {
	b     []byte // at its full length
	class int8   // the index of its pool, or -1
}

// classes holds the sizes of pooled buffers. They fit a call without data, a small write, a
// large write, and COMPOUNDs that write 1 MiB and 4 MiB.
var classes = [...]int{1 << 10, 16 << 10, 128 << 10, 1<<20 + 16<<10, 4<<20 + 16<<10}

var pools [len(classes)]sync.Pool

// getBuffer returns a buffer of at least n bytes.
func getBuffer(n int) *buffer {
	for i, size := range classes {
		if n > size {
			continue
		}
		if b, _ := pools[i].Get().(*buffer); b != nil {
			return b
		}
		return &buffer{b: make([]byte, size), class: int8(i)}
	}
	return &buffer{b: make([]byte, n), class: -1}
}

// free returns b to its pool. b may be nil.
func (b *buffer) free() {
	if b != nil && b.class >= 0 {
		pools[b.class].Put(b)
	}
}

// readSize is the size of the buffers that connections read ahead into.
const readSize = 16 << 10

// getReadBuffer returns a buffer of readSize.
func getReadBuffer() *buffer { return getBuffer(readSize) }
