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

// slowWriter returns a writer that takes its disk for slow, because its last write was large. It skips the test
// if that writer cannot use io_uring.
func slowWriter(t *testing.T) (slow syncwrite.Writer) {
	probe, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	must(t, err)
	defer probe.Close()
	_, err = slow.WriteAt(probe, make([]byte, 16<<20), 0)
	must(t, err)
	trial := slow
	blocked, err := trial.WriteAt(probe, []byte{1}, 0)
	must(t, err)
	if blocked {
		t.Skip("this system forbids io_uring")
	}
	return slow
}

// TestAppendsMakeFewSystemCalls counts the ordinary writes of small appends to a slow disk, because each wakes Go's
// monitor thread several times. With ordinary calls an append needs two, one of them for the watermark.
func TestAppendsMakeFewSystemCalls(t *testing.T) {
	const appends = 100
	slow := slowWriter(t)
	w, err := OpenWAL(t.TempDir(), 1<<20)
	must(t, err)
	defer w.Close()
	must(t, w.StoreLog(&raft.Log{Index: 1, Term: 1}))
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before := writeCalls(t)
	for i := range uint64(appends) {
		w.writer = slow // the speed of this machine's disk must not decide
		must(t, w.StoreLog(&raft.Log{Index: i + 2, Term: 1, Data: make([]byte, 100)}))
	}
	if calls := writeCalls(t) - before; calls > appends/2 {
		t.Errorf("%d appends make %d ordinary writes", appends, calls)
	}
}
