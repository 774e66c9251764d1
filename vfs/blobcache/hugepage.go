package blobcache

import (
	"bytes"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A cache that grows touches new memory, and the faults of small pages cost as much CPU time as the rest of a
// read. The part by which the heap grows for a frame is therefore mapped with huge pages.
//
// Only the top of the heap is mapped, which the runtime allocates next. The advice is withdrawn at once, or the
// kernel would later refill pages that the runtime has released, and exceed the process's memory limit.

const (
	// heapStep is the unit in which the Go runtime extends its heap, in bytes.
	heapStep = 4 << 20
	// maxHugeSteps keeps the process well below the default of vm.max_map_count. Each step can add two mappings.
	maxHugeSteps = 8192
)

// hugePagesOnRequest reports whether the kernel grants huge pages only on request. Otherwise it uses them unasked, or never.
var hugePagesOnRequest = sync.OnceValue(func() bool {
	mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled") // missing without huge pages
	return bytes.Contains(mode, []byte("[madvise]"))
})

// A heapTop tracks how far the heap has been mapped with huge pages.
type heapTop struct {
	end atomic.Uintptr

	mu    sync.Mutex
	steps int
}

var top heapTop

// cover maps the steps of the heap that contain a new buffer, if those are above all earlier ones. It changes no byte.
func (t *heapTop) cover(b []byte) {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	end := (at + uintptr(cap(b)) + heapStep - 1) &^ (heapStep - 1)
	if end <= t.end.Load() || !hugePagesOnRequest() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	start := max(at&^(heapStep-1), t.end.Load())
	if start >= end || t.steps == maxHugeSteps {
		return
	}
	for _, advice := range [...]uintptr{unix.MADV_HUGEPAGE, unix.MADV_POPULATE_WRITE, unix.MADV_NOHUGEPAGE} {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, advice) // small pages work too
	}
	t.steps++
	t.end.Store(end)
}
