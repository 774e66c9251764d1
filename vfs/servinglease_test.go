package vfs_test

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/vfs"
)

// Requests that stall across a takeover must not undo their client's later changes.
func TestStalledRequestAfterTakeover(t *testing.T) {
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		t.Run(name, func(t *testing.T) {
			var front frontEnd
			old := newEnv(t, class, func(c *vfs.Config) { c.FrontEnd = &front })
			f := old.create("f")
			front.noLease.Store(true)
			old.group.do(t, &fsm.FenceWriter{Writer: old.group.leader.Writers()[0].ID})
			next := open(t, old.group, old.blobs, func(c *vfs.Config) { c.Node = "b" })
			next.write(f, 0, []byte("new"))
			lock := vfs.Lock{Owner: vfs.LockOwner{1}, Client: 1, Exclusive: true}
			if _, err := next.Lock(req(), f, lock); err != nil {
				t.Fatal(err)
			}

			refused := func(op string, err error) {
				if !errors.Is(err, cluster.EAGAIN) {
					t.Errorf("%s: got %v, want EAGAIN", op, err)
				}
			}
			_, err := old.Write(req(), f, 0, []byte("old"))
			refused("Write", err)
			refused("ReleaseClient", old.ReleaseClient(t.Context(), lock.Client))
			refused("Unlock", old.Unlock(req(), f, lock))
			if got := string(next.read(f, 0, 3)); got != "new" {
				t.Errorf("got content %q, want new", got)
			}
			_, err = old.Remove(req(), old.root(), "f")
			refused("Remove", err)
			if locks, err := next.Locks(req(), f, lock.Client); len(locks) != 1 {
				t.Errorf("got locks %v, %v; want one", locks, err)
			}
		})
	}
}
