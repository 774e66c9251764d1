package registry

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

func TestScopedExports(t *testing.T) {
	old := []Export{{Path: "/main/old", Volume: 1, Ino: 2, Gen: 3, Rules: []string{"*(rw)"}}}
	added := []Export{{Path: "/main/new", Volume: 1, Ino: 4, Gen: 5, Rules: []string{"*(ro)"}}}
	var encoded string
	for _, want := range [][]Export{nil, old} {
		x := open(t)
		v := View{x.m.Reader()}
		if _, err := x.do(&InitCluster{UUID: uuid(1), Name: "c"}); err != nil {
			t.Fatal(err)
		}
		commands := []SetExports{{Exports: added, KeepScopes: true}, {KeepScopes: true}}
		if want != nil {
			commands = append([]SetExports{{Exports: want}}, commands...)
		}
		for i, c := range commands {
			c.Version = uint64(i + 1)
			if _, err := x.do(&c); err != nil {
				t.Fatal(err)
			}
			if got, err := v.ScopedExports(); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("after %+v: got %v, %v; want %v", c, got, err, want)
			}
			record, _ := v.Get(nil, keyScopedExports)
			encoded += fmt.Sprintf("command %d %x\nrecord %x [%x]\n", c.Kind(), c.AppendTo(nil), keyScopedExports, record)
		}
	}
	if want, err := os.ReadFile("../../../testdata/golden/v6/scoped-exports.txt"); err != nil || encoded != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, encoded, want)
	}
}

// TestAuditedSince stores a time for one of two exports. It must read back, and the record, which
// contains the command, must keep its format.
func TestAuditedSince(t *testing.T) {
	x := open(t)
	set := &SetExports{Version: 1, Exports: []Export{{Path: "/"}, {Path: "/v"}}, KeepScopes: true, AuditedSince: []cluster.Time{0, 300}}
	for _, c := range []fsm.Body{&InitCluster{UUID: uuid(1), Name: "c"}, set} {
		if _, err := x.do(c); err != nil {
			t.Fatal(err)
		}
	}
	v := View{x.m.Reader()}
	if got := v.AuditedSince(); len(got) != 1 || got["/v"] != 300 {
		t.Errorf("got the times %v", got)
	}
	want, err := os.ReadFile("../../../testdata/golden/v9/audited-since.txt")
	if err != nil {
		t.Fatal(err)
	}
	if record, _ := v.Get(nil, keyExports); fmt.Sprintf("%x\n", record) != string(want) {
		t.Errorf("got the record %x, want %s", record, want)
	}
}

// TestInherits stores the inheritance of two junctions, with and without exports. It must read back, and the record must keep its format.
func TestInherits(t *testing.T) {
	x, inherits, records := open(t), map[uint64]bool{7: true, 300: false}, ""
	for _, c := range []*SetExports{
		{Version: 1, KeepScopes: true, Inherits: inherits},
		{Version: 2, Exports: []Export{{Path: "/v"}}, KeepScopes: true, AuditedSince: []cluster.Time{0}, Inherits: inherits},
	} {
		if c.Version == 1 {
			if _, err := x.do(&InitCluster{UUID: uuid(1), Name: "c"}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := x.do(c); err != nil {
			t.Fatal(err)
		}
		v := View{x.m.Reader()}
		if got, err := v.ExportTable(); err != nil || !maps.Equal(got.Inherits, inherits) {
			t.Errorf("got %v, %v", got.Inherits, err)
		}
		record, _ := v.Get(nil, keyExports)
		records += fmt.Sprintf("%x\n", record)
	}
	if want, err := os.ReadFile("../../../testdata/golden/v12/junction-inheritance.txt"); err != nil || records != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, records, want)
	}
}
