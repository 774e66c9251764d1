package vfs_test

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

// nextAttr checks whether f is immutable, and that clients notice a change since last.
func (e *env) nextAttr(f vfs.File, last vfs.Attr, immutable bool) vfs.Attr {
	e.Helper()
	a, err := e.Getattr(req(), f)
	if got := e.Immutable(f, &a); err != nil || got != immutable {
		e.Fatalf("immutable: got %v, %v; want %v", got, err, immutable)
	}
	if a.Change <= last.Change || a.Ctime == last.Ctime {
		e.Errorf("change went from %d to %d, and ctime from %d to %d", last.Change, a.Change, last.Ctime, a.Ctime)
	}
	return a
}

func TestClientsNoticeSealAndUnseal(t *testing.T) {
	testSeal(t, time.Second, func(t *testing.T, e *sealEnv) {
		a := e.b.nextAttr(e.file, vfs.Attr{}, false)
		for range 2 {
			e.seal()
			e.after(5*time.Second, volume.Sealed)
			a = e.b.nextAttr(e.file, a, true)
			e.unseal()
			e.after(time.Minute, 0)
			a = e.b.nextAttr(e.file, a, false)
		}
		e.b.write(e.file, 0, []byte("new"))
		e.b.nextAttr(e.file, a, false)
	})
}
