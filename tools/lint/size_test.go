package lint

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
)

// pebbleUsers are the packages that name Pebble's database.
var pebbleUsers = []string{"cluster/fsm", "datastore/segment", "internal/testutil/statetest"}

// TestPebbleIsCompiledOnce checks that only pebbleUsers compile Pebble's generic types, which add
// megabytes to each package that can reach them. See cluster/fsm/database.go.
func TestPebbleIsCompiledOnce(t *testing.T) {
	symbols := []string{"pebble/v2/internal/manifest.", "pebble/v2/internal/cache."}
	total := 0
	var got []string
	for line := range strings.Lines(goList(t, "-tags", "mutation", "-export", "-f", "{{if .Export}}{{.ImportPath}} {{.Export}}{{end}}", "./...")) {
		name, path, _ := strings.Cut(strings.TrimSpace(line), " ")
		archive, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		total += len(archive)
		if slices.ContainsFunc(symbols, func(s string) bool { return bytes.Contains(archive, []byte(s)) }) {
			got = append(got, strings.TrimPrefix(name, module))
		}
	}
	t.Logf("the packages compile to %d MB", total/1e6)
	if !slices.Equal(got, pebbleUsers) {
		t.Errorf("Pebble's types are compiled in %v, want only %v: put the field or parameter that names such a type behind an interface", got, pebbleUsers)
	}
}
