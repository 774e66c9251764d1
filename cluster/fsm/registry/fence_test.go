package registry

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

func TestDeferredFence(t *testing.T) {
	x := open(t)
	v := View{x.m.Reader()}
	do := func(b fsm.Body, want error, pending int) string {
		t.Helper()
		if _, err := x.do(b); !errors.Is(err, want) || len(v.DeferredFences()) != pending {
			t.Fatalf("%T%+v: got %v and %v, want %v and %d fences", b, b, err, v.DeferredFences(), want, pending)
		}
		record, _ := v.Get(nil, fenceKey(1))
		return fmt.Sprintf("command %d %x\nrecord %x %x\n", b.Kind(), b.AppendTo(nil), fenceKey(1), record)
	}
	do(&InitCluster{UUID: uuid(1), Name: "c"}, nil, 0)
	do(&PutNode{ID: "n1", PeerAddr: "a:1", Roles: AllRoles}, nil, 0)
	do(&DeferFence{1, "n1"}, cluster.ENOENT, 0)
	do(&CreateVolume{Name: "v", Class: cluster.Class{Copies: 1}, Voters: []cluster.NodeID{"n1"}}, nil, 0)
	do(&DeferFence{1, "n2"}, cluster.ENOENT, 0)
	got := do(&DeferFence{1, "n1"}, nil, 1) + do(&CompleteFence{1, 1}, nil, 0)
	if want, err := os.ReadFile("../../../testdata/golden/v4/deferred-fence.txt"); err != nil || got != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, got, want)
	}
	// A late completion must not clear a newer fence, even of the same node.
	do(&DeferFence{1, "n1"}, nil, 1)
	do(&CompleteFence{1, 1}, cluster.ESTALE, 1)
	do(&DeferFence{1, "n1"}, nil, 1)
	do(&CompleteFence{1, 2}, cluster.ESTALE, 1)
	do(&DeleteVolume{ID: 1}, nil, 1)
	do(&PurgeVolume{ID: 1, Now: true}, nil, 0)
}
