package registry

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// TestMaintenance checks that of two maintenances with concurrent safety checks only one begins, and
// that the expiry of one cannot end its renewal. It compares the encodings with the golden ones.
func TestMaintenance(t *testing.T) {
	x := open(t)
	v := View{x.m.Reader()}
	do := func(c fsm.Body, want error) {
		t.Helper()
		if _, err := x.do(c); !errors.Is(err, want) {
			t.Fatalf("%+v: got %v, want %v", c, err, want)
		}
	}
	do(&InitCluster{UUID: uuid(1), Name: "c"}, nil)
	for _, id := range []cluster.NodeID{"n1", "n2", "n3"} {
		do(&PutNode{ID: id, PeerAddr: "a:1", Roles: AllRoles}, nil)
	}
	do(&BeginMaintenance{Node: "n9", For: time.Hour}, cluster.ENOENT)
	do(&BeginMaintenance{Node: "n1"}, cluster.EINVAL)
	do(&BeginMaintenance{Node: "n1", For: time.Hour}, nil)
	first, _ := v.Maintenance("n1")
	do(&BeginMaintenance{Node: "n2", For: time.Hour}, cluster.ECONFLICT)
	do(&BeginMaintenance{Node: "n1", For: 2 * time.Hour}, nil)
	do(&EndMaintenance{Node: "n1", ID: first.ID}, nil)
	renewed, ok := v.Maintenances().Of("n1")
	if !ok || renewed.Began != first.Since || renewed.Since == first.Since || renewed.Until() != renewed.Since+cluster.Time(2*time.Hour) {
		t.Fatalf("after its renewal, the maintenance is %+v", renewed)
	}

	restart := &BeginMaintenance{Node: "n2", For: time.Minute, Restart: true, Checked: renewed.ID}
	do(restart, nil)
	if list := v.Maintenances(); list.KeepsClients("n1") || !list.KeepsClients("n2") || list.KeepsClients("n3") {
		t.Errorf("only a restart may keep clients: %+v", list)
	}
	powerDown := &BeginMaintenance{For: time.Minute, Absent: []cluster.NodeID{"n1"}}
	do(powerDown, nil)
	if list := v.Maintenances(); list.KeepsClients("n1") || !list.KeepsClients("n3") {
		t.Errorf("a power-down must keep the clients of exactly the nodes that it has stopped: %+v", list)
	}

	var got string
	end := &EndMaintenance{Node: "n1", ID: renewed.ID}
	for _, c := range []fsm.Body{restart, powerDown, end} {
		got += fmt.Sprintf("command %d %x\n", c.Kind(), c.AppendTo(nil))
	}
	for _, m := range v.Maintenances() {
		record, _ := v.Get(nil, maintenanceKey(m.Node))
		got += fmt.Sprintf("record %x=%x\n", maintenanceKey(m.Node), record)
	}
	if want, err := os.ReadFile("../../../testdata/golden/v7/maintenance.txt"); err != nil || got != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, got, want)
	}

	for _, c := range []*EndMaintenance{end, {Node: "n2"}, {}} {
		do(c, nil)
	}
	if list := v.Maintenances(); len(list) > 0 {
		t.Errorf("%+v have not ended", list)
	}
}
