package fsm

import (
	"errors"
	"fmt"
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

// TestResizeCache checks that the cache of an open machine grows beyond its first size, and shrinks.
func TestResizeCache(t *testing.T) {
	const small, large = 2 << 20, 64 << 20
	cache := NewCache(small)
	m := openFilled(t, Options{Dir: "group", FS: vfs.NewMem(), Cache: cache, MemTableBytes: 256 << 10}, 500)
	defer m.Close()
	db, value := m.current.Load().db, make([]byte, 1000)
	key := func(i int) []byte { return fmt.Appendf(nil, "Z%05d", i) }
	const records = 6000
	batch := db.newBatch(0)
	for i := range records {
		_ = batch.set(key(i), value) // never fails
	}
	if err := errors.Join(batch.commit(), db.Compact(t.Context(), []byte{0}, []byte{0xff}, false)); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int64{small, large, small} {
		cache.Resize(size)
		if got := cache.Used(); got > size {
			t.Errorf("%d bytes stay in a cache of %d", got, size)
		}
		for i := range records {
			m.Reader().Get(nil, key(i))
		}
		blocks := cache.blocks.Size()
		if got := cache.Used(); got > size || size == large && (blocks <= small || got-blocks <= small) {
			t.Errorf("a cache of %d bytes holds %d, of which %d are blocks", size, got, blocks)
		}
	}
}
