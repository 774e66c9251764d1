package fsm

import (
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A stalledPrefetcher waits as for a hung disk, and then finds a damaged record.
type stalledPrefetcher struct {
	scriptCore
	resume chan struct{}
	calls  atomic.Int32
}

func (p *stalledPrefetcher) Prefetch(Reader, Kind, []byte) {
	<-p.resume
	p.calls.Add(1)
	panic("damaged")
}

// TestPrefetchIsBounded checks that Prefetch neither blocks nor starts more goroutines than there
// are CPUs, that it survives a panic, and that Close waits for it.
func TestPrefetchIsBounded(t *testing.T) {
	core, cpus := &stalledPrefetcher{resume: make(chan struct{})}, runtime.GOMAXPROCS(0)
	m, err := Open(Options{Dir: "group", FS: vfs.NewMem(), Core: core})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 * cpus {
		m.Prefetch([][]byte{command(Envelope{}, ""), []byte("malformed"), command(Envelope{}, "")})
	}
	close(core.resume)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if got := int(core.calls.Load()); got != 2*cpus {
		t.Errorf("%d commands were prefetched, want %d", got, 2*cpus)
	}
}
