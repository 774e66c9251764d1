package registry

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

func TestRemovalFailsAfterAnotherChange(t *testing.T) {
	x := open(t)
	v := View{x.m.Reader()}
	do := func(b fsm.Body, want error) string {
		t.Helper()
		if _, err := x.do(b); !errors.Is(err, want) {
			t.Fatalf("%T%+v: got %v, want %v", b, b, err, want)
		}
		return fmt.Sprintf("command %d %x\n", b.Kind(), b.AppendTo(nil))
	}
	do(&InitCluster{UUID: uuid(1), Name: "c"}, nil)
	do(&PutNode{ID: "n1", PeerAddr: "a:1", Roles: AllRoles}, nil)
	do(&PutNode{ID: "n2", PeerAddr: "a:2", Roles: AllRoles}, nil)
	do(&PutStore{UUID: uuid(2), Node: "n1"}, nil)
	checked := v.MembersDigest()
	do(&RemoveIfUnchanged{Node: "n3", Digest: checked}, cluster.ENOENT)
	do(&RemoveIfUnchanged{Node: "n2", Digest: checked}, nil)
	got := do(&RemoveIfUnchanged{Node: "n2", Digest: checked}, nil)
	do(&RemoveIfUnchanged{Store: 1, Digest: checked}, cluster.ECONFLICT)
	// A late removal must not hit a replacement of the same name.
	do(&PutNode{ID: "n2", PeerAddr: "a:2", Roles: AllRoles, Rejoin: true, Incarnation: uuid(3)}, nil)
	do(&RemoveIfUnchanged{Node: "n2", Digest: checked}, cluster.ECONFLICT)
	got += do(&RemoveIfUnchanged{Store: 1, Digest: v.MembersDigest()}, nil)
	if s, _ := v.Store(1); s.State != StoreRemoved {
		t.Errorf("the store is %v", s.State)
	}
	got += do(&SkipIDs{Volumes: 1, Identities: 2, Epochs: 3, LastStore: 4}, nil)
	if want, err := os.ReadFile("../../../testdata/golden/v6/membership.txt"); err != nil || got != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, got, want)
	}
}

// TestLastRemoval replaces a node. The time of its removal must outlast that only with KeepPredecessor,
// so that old logs replay unchanged. The command and the record must keep their formats.
func TestLastRemoval(t *testing.T) {
	x := open(t)
	v := View{x.m.Reader()}
	do := func(b fsm.Body) {
		t.Helper()
		if _, err := x.do(b); err != nil {
			t.Fatal(err)
		}
	}
	join := &PutNode{ID: "n1", PeerAddr: "a:1", Roles: AllRoles, Rejoin: true}
	do(&InitCluster{UUID: uuid(1), Name: "c"})
	do(join)
	for _, keep := range []bool{false, true} {
		do(&RemoveNode{ID: "n1"})
		removed := v.LastRemoval("n1")
		join.KeepPredecessor = keep
		do(join)
		if got := v.LastRemoval("n1"); removed == 0 || (got == removed) != keep {
			t.Errorf("KeepPredecessor is %t: got the removal %d, and %d after the replacement", keep, removed, got)
		}
	}
	record, _ := v.Get(nil, predecessorKey("n1"))
	got := fmt.Sprintf("command %x\nrecord %x %x\n", join.AppendTo(nil), predecessorKey("n1"), record)
	if want, err := os.ReadFile("../../../testdata/golden/v9/predecessor.txt"); err != nil || got != string(want) {
		t.Errorf("got\n%swant\n%s(%v)", got, want, err)
	}
}
