package fsm

import (
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
)

// TestFailedReadsAreRepeated fails one attempt to open or read a table. A flush and a scan must
// continue as if nothing had happened. A lack of descriptors must not count against the disk.
func TestFailedReadsAreRepeated(t *testing.T) {
	for _, c := range []struct {
		kind  errorfs.OpKind
		op    string
		errno syscall.Errno
		blame bool
	}{
		{errorfs.OpFileReadAt, "read", syscall.EIO, true},
		{errorfs.OpOpen, "open", syscall.EBADMSG, true},
		{errorfs.OpOpen, "open", syscall.EMFILE, false},
	} {
		var failing, blamed atomic.Bool
		disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == c.kind && strings.HasSuffix(op.Path, ".sst") && failing.Swap(false) {
				return &fs.PathError{Op: c.op, Path: op.Path, Err: c.errno}
			}
			return nil
		}))
		m := openFilled(t, Options{
			Dir: "group", FS: disk,
			OnCorrupt:    func(err error) { t.Errorf("%v: %v", c.errno, err) },
			OnUnreadable: func(_ error, retry func() bool) { blamed.Store(retry()) },
		}, 0)
		entries := []cluster.Entry{{Index: 1, Term: 1, Command: command(Envelope{}, "set A1 x;")}}
		m.Apply(entries)
		want := StateHash(m.Reader())
		failing.Store(true)
		if _, _, err := m.Flush(); err != nil {
			t.Fatal(err)
		}
		got := StateHash(m.Reader())
		if err := m.Close(); err != nil { // waits for Pebble's own reads, which may have met the error first
			t.Fatal(err)
		}
		if got != want || failing.Load() || blamed.Load() != c.blame {
			t.Errorf("%v: same hash: %v, injected: %v, blamed on the disk: %v", c.errno, got == want, !failing.Load(), blamed.Load())
		}
	}
}
