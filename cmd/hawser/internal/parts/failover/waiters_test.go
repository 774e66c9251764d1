package failover

import (
	"errors"
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/lockwait"
)

// The message kinds are spelled out because released nodes compare them.
func TestWaiterHandoff(t *testing.T) {
	f := &FrontEnd{waiters: lockwait.NewTable(nil, nil)}
	f.waiters.Queue(nfs4Server(3), nil).Wait(t.Context(), lockwait.Waiter{Server: nfs4Server(3), Callback: "x", File: lockwait.File{Ino: 4}})
	f.waiters.Queue(nfs4Server(2), nil).Wait(t.Context(), lockwait.Waiter{Server: nfs4Server(2), Callback: "b", File: lockwait.File{Ino: 5}})
	id := &registry.Identity{ID: 2, Epoch: 6}
	wake := []member.Message{{Kind: "who waited for locks at another one", Identity: 2, Epoch: 6, Body: []byte("b")}}
	got := waiterHandoff(f.waiters, id)
	if got[0].Kind != "lock waiter updates" || !reflect.DeepEqual(got[1:], wake) {
		t.Fatalf("got %+v, want the table and then %+v", got, wake)
	}
	next := &FrontEnd{waiters: lockwait.NewTable(nil, nil)}
	if err := next.message(t.Context(), got[0]); err != nil || next.waiters.Len() != 2 {
		t.Errorf("the next node has %d waiters (%v), want 2", next.waiters.Len(), err)
	}
	next.own.Store(&servedIdentity{id: registry.Identity{ID: 3, Epoch: 6}})
	for _, id := range []cluster.IdentityID{2, 3} { // not served here, and not in that epoch
		if err := next.message(t.Context(), member.Message{Kind: msgWakeWaiters, Identity: id, Epoch: 7}); !errors.Is(err, cluster.EAGAIN) {
			t.Errorf("identity %d: got %v, want EAGAIN", id, err)
		}
	}
}

func TestWaiterHandoffOncePerEpoch(t *testing.T) {
	var e identityEpochs
	for i, c := range []struct {
		epoch uint32
		want  bool
	}{{5, true}, {5, false}, {7, true}, {6, false}} {
		if got := e.advance(&registry.Identity{ID: 2, Epoch: c.epoch}); got != c.want {
			t.Errorf("step %d: got %v, want %v", i, got, c.want)
		}
	}
	if e.advance(&registry.Identity{ID: 2, Epoch: 8, Retired: true}) || len(e) != 0 {
		t.Error("a retired identity is remembered")
	}
}
