package registry

import (
	"fmt"
	"net/netip"
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm"
)

// TestRemovedAddresses removes one address as the previous release does, and one with a record that
// outlasts its identity. It compares that command and its record with the golden ones.
func TestRemovedAddresses(t *testing.T) {
	x := open(t)
	forgotten, remembered := netip.MustParsePrefix("10.0.0.1/24"), netip.MustParsePrefix("10.0.0.2/24")
	remove := &RemoveIdentity{ID: 2, Remember: true}
	for _, c := range []fsm.Body{
		&InitCluster{UUID: uuid(1), Name: "c"}, &PutIdentity{Addr: forgotten}, &PutIdentity{Addr: remembered},
		&RemoveIdentity{ID: 1}, remove, &PurgeIdentity{ID: 1}, &PurgeIdentity{ID: 2},
	} {
		if _, err := x.do(c); err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
	}
	v := View{x.m.Reader()}
	if v.AddressWasRemoved(forgotten.Addr()) {
		t.Error("a command without the flag has left a record")
	}
	if !v.AddressWasRemoved(remembered.Addr()) {
		t.Error("the removal is forgotten")
	}
	key := removedAddressKey(remembered.Addr())
	record, _ := v.Get(nil, key)
	got := fmt.Sprintf("command %d %x, record %x=%x\n", remove.Kind(), remove.AppendTo(nil), key, record)
	if want, err := os.ReadFile("../../../testdata/golden/v11/removed-address.txt"); err != nil || got != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, got, want)
	}
}
