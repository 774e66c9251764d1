package volume

import (
	"errors"
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// TestNewCommandNeedsItsLevel gives one row a feature of the newest level. Only that command may be refused, and only below that level.
func TestNewCommandNeedsItsLevel(t *testing.T) {
	feature := fsm.Feature{Name: "new commands", Level: cluster.NewestLevel}
	t.Cleanup(func() { commands = commandRows() })
	commands[KindReap].handler = command(applyReap).needs(feature)
	e := newData(t)
	t.Cleanup(e.close)
	for _, c := range []struct {
		body  fsm.Body
		level cluster.Level
		want  error
	}{
		{Reap{}, cluster.OldestLevel, fsm.LevelError{Feature: feature}},
		{Reap{}, cluster.NewestLevel, nil},
		{Touch{}, cluster.OldestLevel, nil},
		{&fsm.Mark{}, cluster.OldestLevel, nil},
	} {
		if err := e.m.CheckLevel(fsm.AppendCommand(nil, fsm.Envelope{}, c.body), c.level); !errors.Is(err, c.want) {
			t.Errorf("%T at level %d: got %v, want %v", c.body, c.level, err, c.want)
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
		func(r *row) { r.handler = handler{} },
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

// TestPrefixKindIsFree keeps a command from taking the kind that is reserved as the prefix of longer numbers.
func TestPrefixKindIsFree(t *testing.T) {
	const prefix fsm.Kind = 125
	for _, kind := range []fsm.Kind{prefix, prefix | byteNames} {
		if commands[kind].handler.apply != nil {
			t.Errorf("a command has the reserved kind %d", kind)
		}
	}
}
