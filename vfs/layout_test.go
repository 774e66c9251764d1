package vfs_test

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

func TestDelayedLayoutWriteKeepsNewerData(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := newGroup(t, relaxed, 0)
		e := open(t, g, &blobs{group: g, data: map[cluster.BlobID][]byte{}}, func(*vfs.Config) {})
		request := func() *vfs.Request { return vfs.NewRequest(t.Context(), vfs.Cred{}) }
		f := e.create("f")
		opened := e.PutState(request(), f, vfs.State{Other: vfs.StateID{1}, Client: 7, Access: vfs.ShareWrite})
		layout, err := e.GrantLayout(request(), f, 7)
		if err := errors.Join(opened, err); err != nil {
			t.Fatal(err)
		}
		g.faults(func(cmd []byte) (none fault) {
			if bytes.Contains(cmd, []byte("delayed")) {
				return before
			}
			return none
		})
		delayed := func(off uint64) <-chan error {
			done, r := make(chan error, 1), request()
			r.SetLayout(layout)
			go func() {
				_, err := e.Write(r, f, off, []byte("delayed"))
				done <- err
			}()
			return done
		}
		abandoned, disjoint := delayed(0), delayed(7)
		synctest.Wait()
		if err := e.FenceLayouts(request(), f, 7, 0, 7); err != nil {
			t.Fatal(err)
		}
		e.write(f, 0, []byte("newest "))
		g.fault.Store(nil)
		if a, d := <-abandoned, <-disjoint; !errors.Is(a, cluster.ECONFLICT) || d != nil {
			t.Errorf("got %v and %v, want ECONFLICT for the abandoned write only", a, d)
		}
		if got, want := string(e.read(f, 0, 14)), "newest delayed"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
