package disklog

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/syncwrite"
)

// writeCalls returns how many system calls this thread has made to write.
func writeCalls(t *testing.T) (n int) {
	text, err := os.ReadFile("/proc/thread-self/io")
	if err != nil {
		t.Skipf("this kernel does not count calls: %v", err)
	}
	var other int
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d", &other, &other, &other, &n)
	must(t, err)
	return n
}

// TestAppendsMakeFewSystemCalls counts the ordinary writes of small appends, because each wakes Go's monitor
// thread several times. With ordinary calls an append needs two, one of them for the watermark.
func TestAppendsMakeFewSystemCalls(t *testing.T) {
	const appends = 100
	dir := t.TempDir()
	probe, err := os.Create(filepath.Join(dir, "probe"))
	must(t, err)
	defer probe.Close()
	var writer syncwrite.Writer
	for i := range appends {
		blocked, err := writer.WriteAt(probe, []byte{1}, 0)
		must(t, err)
		if blocked && i > 0 {
			t.Skip("this disk is too fast for io_uring, or the system forbids that")
		}
	}

	w, err := OpenWAL(dir, 1<<20)
	must(t, err)
	defer w.Close()
	must(t, w.StoreLog(&raft.Log{Index: 1, Term: 1}))
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before := writeCalls(t)
	for i := range uint64(appends) {
		must(t, w.StoreLog(&raft.Log{Index: i + 2, Term: 1, Data: make([]byte, 100)}))
	}
	if calls := writeCalls(t) - before; calls > appends/2 {
		t.Errorf("%d appends make %d ordinary writes", appends, calls)
	}
}
