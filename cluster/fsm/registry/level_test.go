package registry

import (
	"fmt"
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// TestFailsBack checks that only a cluster that is created at level 10 gets the mark, and that the mark keeps its format.
func TestFailsBack(t *testing.T) {
	golden, err := os.ReadFile("../../../testdata/golden/v10/failback.txt")
	if err != nil {
		t.Fatal(err)
	}
	join := &PutNode{ID: "n1", PeerAddr: "a:1", Roles: AllRoles}
	volume := &CreateVolume{Name: "main", Voters: []cluster.NodeID{"n1"}, Class: cluster.Class{Copies: 1}}
	nine, ten := &RaiseLevel{Level: cluster.Level9}, &RaiseLevel{Level: cluster.Level10}
	for name, commands := range map[string][]fsm.Body{
		"new":                   {ten, join, volume, ten},
		"upgraded from level 9": {nine, join, volume, ten},
		"upgraded from level 1": {join, volume, ten},
	} {
		x := open(t)
		for _, c := range append([]fsm.Body{&InitCluster{UUID: uuid(1), Name: "c"}}, commands...) {
			if _, err := x.do(c); err != nil {
				t.Fatal(err)
			}
		}
		v := View{x.m.Reader()}
		if v.FailsBack() != (name == "new") {
			t.Errorf("%s: FailsBack is %v", name, v.FailsBack())
		}
		value, ok := v.Get(nil, keyFailback)
		if got := fmt.Sprintf("record %x %x\n", keyFailback, value); ok && got != string(golden) {
			t.Errorf("the encoding changed: got %q, want %q", got, golden)
		}
	}
}
