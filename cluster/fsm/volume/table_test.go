package volume

import (
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// The first release stops at any kind after KindRecallDelegations.
func TestOnlyCommandsOfTheFirstReleaseNeedNoLevel(t *testing.T) {
	for kind, c := range commands {
		if c.apply == nil {
			continue
		}
		base := fsm.Kind(kind) <= KindRecallDelegations
		if f := c.feature; f.Name == "" || f.Level < cluster.Level1 || f.Level > cluster.NewestLevel || base != (f.Level == cluster.Level1) {
			t.Errorf("kind %d has the feature %+v", kind, f)
		}
	}
}

func TestPrefixesBelongToTheCore(t *testing.T) {
	for p, known := range knownPrefixes {
		if known && !fsm.IsCorePrefix(byte(p)) {
			t.Errorf("prefix %q is the engine's", byte(p))
		}
	}
}

// TestIncompleteRowIsRefused clears each column of a row in turn. The check that runs at start
// must notice, also for a column that is added later.
func TestIncompleteRowIsRefused(t *testing.T) {
	clearers := []func(r *row){
		func(r *row) { r.feature = fsm.Feature{} },
		func(r *row) { r.apply = nil },
		func(r *row) { r.growth = nil },
		func(r *row) { r.scope = nil },
		func(r *row) { r.charged = nil },
	}
	if columns := reflect.TypeFor[row]().NumField(); columns != len(clearers) {
		t.Fatalf("a row has %d columns, but this test clears %d", columns, len(clearers))
	}
	for i, clearColumn := range clearers {
		rows := commands
		clearColumn(&rows[KindCreate])
		if checkRows(&rows) == nil {
			t.Errorf("a row without column %d was accepted", i)
		}
	}
}
