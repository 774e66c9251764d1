package vfs_test

import (
	"context"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A countingController commits every change, and counts them.
type countingController struct {
	lonenode.Node
	changes int
}

func (c *countingController) Change(_ context.Context, _ vfs.ControlCall, cmd fsm.Body, commit func(fsm.Body) error) error {
	c.changes++
	return commit(cmd)
}

func controlRequest() *vfs.Request {
	r := req()
	r.SetControl(vfs.ControlGrant{Enabled: true})
	return r
}

// TestControlChangeExecutesOnce repeats the mkdir of a setting, as after a failover, when a later one has
// replaced it. The repetition must succeed without undoing the later one.
func TestControlChangeExecutesOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		controller := &countingController{}
		e := newEnv(t, cluster.Class{Copies: 1}, func(c *vfs.Config) { c.Control = controller })
		control, _, err := e.Lookup(controlRequest(), e.root(), vfs.ControlDir)
		if err != nil {
			t.Fatal(err)
		}
		set := func(name string, slot uint32, replay bool) {
			r := controlRequest()
			r.SetOrigin(vfs.Origin{Session: [16]byte{1}, Slot: slot, Seq: 1}, replay)
			if _, err := e.Create(r, control, name, vfs.CreateArgs{Type: cluster.TypeDirectory}); err != nil {
				t.Fatal(err)
			}
		}
		set("consistency=relaxed", 1, false)
		set("consistency=strict", 2, false)
		set("consistency=relaxed", 1, true)
		if a, err := e.Getattr(req(), e.root()); err != nil || a.Class.Consistency != cluster.Strict || controller.changes != 2 {
			t.Errorf("got %+v, %v after %d changes; want strict after 2", a.Class, err, controller.changes)
		}
	})
}

// TestWarmTakesUsersTurn warms a file for a user. The store must see that user, and not background work.
func TestWarmTakesUsersTurn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, store := heldEnv(t, nil)
		f, _ := e.randomFile("f", 64<<10, 64<<10)
		close(store.pass)
		user := ioqueue.Client(7)
		if err := e.Warm(ioqueue.WithUser(t.Context(), user), e.blobAt(f, 0), 0, blobcache.Keep{}); err != nil {
			t.Fatal(err)
		}
		if len(store.users) != 1 || store.users[0] != user {
			t.Errorf("the loads are for %+v", store.users)
		}
	})
}
