package failover

import (
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/lockwait"
)

// The message's kind is spelled out because released nodes compare it.
func TestWaiterHandoff(t *testing.T) {
	table, server := lockwait.NewTable(nil, nil), lockwait.Server{Identity: 3, Protocol: lockwait.NFS4}
	table.Queue(server, nil).Wait(t.Context(), lockwait.Waiter{Server: server, Callback: "x", File: lockwait.File{Ino: 4}})
	next := &FrontEnd{waiters: lockwait.NewTable(nil, nil)}
	if err := next.message(t.Context(), member.Message{Kind: "lock waiter updates", Body: table.Snapshot()[0]}); err != nil {
		t.Fatal(err)
	}
	if got := next.waiters.Len(); got != 1 {
		t.Errorf("the next node has %d waiters, want 1", got)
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
