package capability

import (
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

func TestResolve(t *testing.T) {
	system := new(vfs.System)
	all, none := reflect.ValueOf(*Resolve(system)), reflect.ValueOf(*Resolve(struct{ vfs.FS }{system}))
	for i := 1; i < all.NumField(); i++ {
		name := all.Type().Field(i).Name
		if all.Field(i).IsNil() {
			t.Errorf("%s was not found in vfs.System", name)
		}
		if !none.Field(i).IsNil() {
			t.Errorf("%s was found in a file system without optional interfaces", name)
		}
	}
}
