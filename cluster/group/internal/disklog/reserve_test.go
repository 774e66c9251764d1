package disklog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	wal "github.com/hashicorp/raft-wal"
)

// TestPreallocationFollowsUse: a short log takes little space, whichever release created
// it, keeps space ahead as it grows, and still opens in the first release.
func TestPreallocationFollowsUse(t *testing.T) {
	current := func(dir string) (store, error) { return OpenWAL(dir, 4*maxReserve) }
	released := func(dir string) (store, error) {
		dir = filepath.Join(dir, WALDir)
		must(t, os.MkdirAll(dir, 0o700))
		return wal.Open(dir, wal.WithSegmentSize(4*maxReserve))
	}
	for _, create := range []opener{current, released} {
		dir := memoryDir(t)
		want := write(t, create, dir, appending(1, 3, 1))
		w, err := OpenWAL(dir, 4*maxReserve)
		must(t, err)
		for next := uint64(4); w.tail().end < minReserve; next += 200 {
			info, err := w.tail().file.Stat()
			must(t, err)
			if ahead := info.Size() - w.tail().end; ahead < int64(len(zeros)) || ahead > minReserve {
				t.Fatalf("got %d bytes preallocated after %d", ahead, w.tail().end)
			}
			more := appending(next, next+199, 1)
			must(t, more.run(w))
			want = more.effect(want)
		}
		must(t, errors.Join(w.Close(), checkRestart(released, dir, want)))
	}
}
