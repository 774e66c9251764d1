package accesslog

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/server/audit"
)

// checkMarshal fails unless marshal gives what package json gives, with invisible characters escaped.
func checkMarshal(t *testing.T, r *Record) {
	t.Helper()
	encoded, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := string(r.marshal()), audit.Printable(string(encoded)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestMarshalHasEveryField sets each field of a record alone, and then together with the earlier ones that
// marshalPlain accepts. It fails for a new field that marshalPlain neither encodes nor refuses.
func TestMarshalHasEveryField(t *testing.T) {
	all := Record{Node: "n1", Op: "remove"}
	for i := range reflect.TypeFor[Record]().NumField() {
		alone := Record{Node: "n1", Op: "remove"}
		field := reflect.ValueOf(&alone).Elem().Field(i)
		switch field.Kind() {
		case reflect.String:
			field.SetString(string(rune('a' + i)))
		case reflect.Uint64:
			field.SetUint(uint64(i))
		case reflect.Bool:
			field.SetBool(true)
		case reflect.Slice:
			field.SetBytes([]byte{0xff})
		case reflect.Pointer:
			field.Set(reflect.New(field.Type().Elem()))
		default:
			field.Set(reflect.ValueOf(time.Unix(1e9, 0)))
		}
		checkMarshal(t, &alone)
		if _, ok := alone.marshalPlain(); ok {
			reflect.ValueOf(&all).Elem().Field(i).Set(field)
		}
	}
	checkMarshal(t, &all)
	checkMarshal(t, &Record{})
	if all.Path == "" {
		t.Error("a record with a path is not plain")
	}
}

// TestMarshalEscapes puts each byte into a path.
func TestMarshalEscapes(t *testing.T) {
	for b := range 256 {
		checkMarshal(t, &Record{Node: "n1", Op: "remove", Path: string([]byte{'/', byte(b), 'x'}), Type: "file"})
	}
}
