package registry

import (
	"fmt"
	"os"
	"reflect"
	"testing"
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
