package background

import (
	"errors"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestPebbleNeverLacksDescriptors fails the first attempt to open each file with EMFILE. A store
// must open, flush and read without seeing an error.
func TestPebbleNeverLacksDescriptors(t *testing.T) {
	var tried sync.Map
	w := New(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		opens := op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpOpen || op.Kind == errorfs.OpOpenDir || op.Kind == errorfs.OpList
		if !opens {
			return nil
		}
		if _, again := tried.LoadOrStore(op, true); !again {
			return syscall.EMFILE
		}
		return nil
	})))
	db, err := pebble.Open("db", &pebble.Options{FS: w, DisableWAL: true, DisableTableStats: true, EventListener: &pebble.EventListener{BackgroundError: w.Failed}})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := errors.Join(db.Set([]byte("k"), nil, pebble.NoSync), w.FlushWith(db.AsyncFlush)); err != nil {
		t.Fatal(err)
	}
	_, value, err := db.Get([]byte("k"))
	if err != nil {
		t.Fatal(err)
	}
	value.Close()
}
