// Package statetest damages the state machine of a stopped node, for tests. Its
// functions take the directory of a group.
package statetest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

// Diverge stores value under a key that no command uses, in a table of its own.
func Diverge(t *testing.T, dir, value string) {
	t.Helper()
	Set(t, dir, map[string]string{"\xfeunused": value})
}

// Set stores records, in a table of their own.
func Set(t *testing.T, dir string, records map[string]string) {
	t.Helper()
	db, err := pebble.Open(newest(t, dir, "state-*"), &pebble.Options{DisableWAL: true, DisableAutomaticCompactions: true, ErrorIfNotExists: true, Logger: logger{t}})
	if err != nil {
		t.Fatal(err)
	}
	for key, value := range records {
		err = errors.Join(err, db.Set([]byte(key), []byte(value), pebble.NoSync))
	}
	if err := errors.Join(err, db.Flush(), db.Close()); err != nil {
		t.Fatal(err)
	}
}

// FlipBit corrupts a block that only a scan or a compaction reads.
func FlipBit(t *testing.T, dir string) {
	t.Helper()
	Diverge(t, dir, "corrupt")
	table := newest(t, dir, "state-*/*.sst")
	data, err := os.ReadFile(table)
	if err != nil {
		t.Fatal(err)
	}
	data[3] ^= 1
	if err := os.WriteFile(table, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Truncate cuts a table short, so that the state does not open.
func Truncate(t *testing.T, dir string) {
	t.Helper()
	if err := os.Truncate(newest(t, dir, "state-*/*.sst"), 10); err != nil {
		t.Fatal(err)
	}
}

// logger drops Pebble's informational messages.
type logger struct{ *testing.T }

// Infof implements pebble.Logger.
func (logger) Infof(string, ...any) {}

func newest(t *testing.T, dir, pattern string) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "state", pattern))
	if len(paths) == 0 {
		t.Fatalf("no %s in %s: %v", pattern, dir, err)
	}
	return paths[len(paths)-1]
}
