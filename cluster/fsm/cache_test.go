package fsm

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestSharedCache(t *testing.T) {
	const size = 8 << 20
	cache := NewCache(size)
	var machines []*Machine
	for i := range 3 {
		m := openFilled(t, Options{Dir: "group", FS: vfs.NewMem(), Cache: cache, MemTableBytes: 256 << 10}, 500)
		machines = append(machines, m)
		// A later compaction would drop the cached blocks of the tables that it replaces.
		if err := m.current.Load().db.Compact(t.Context(), []byte{0}, []byte{0xff}, false); err != nil {
			t.Fatal(err)
		}
		StateHash(m.Reader())
		if got, least := cache.Used(), int64(i+1)*500*100; got < least || got > size {
			t.Errorf("%d machines: %d bytes cached, want %d to %d", i+1, got, least, size)
		}
	}
	for _, m := range machines {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
	if cache.users != 0 {
		t.Errorf("%d users after Close, want 0", cache.users)
	}
}
