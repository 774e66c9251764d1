package volume

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

func TestScope(t *testing.T) {
	for _, c := range []struct {
		body   fsm.Body
		inos   []uint64
		scoped bool
	}{
		{CommitExtents{Ino: 300, Mtime: 5}, []uint64{300}, true},
		{Punch{Ino: 301, Off: 5}, []uint64{301}, true},
		{Touch{Inos: []cluster.Ino{7, 900}}, []uint64{7, 900}, true},
		{Collected{Set: 3}, nil, true},
		{Create{Dir: 1, Name: "f"}, nil, false},
		{Remove{Dir: 1, Name: "f"}, nil, false},
	} {
		cmd := fsm.AppendCommand(nil, fsm.Envelope{}, c.body)
		if inos, scoped := Scope(nil, cmd); scoped != c.scoped || !slices.Equal(inos, c.inos) {
			t.Errorf("%T: got %v, %v; want %v, %v", c.body, inos, scoped, c.inos, c.scoped)
		}
		if _, scoped := Scope(nil, cmd[:2]); scoped {
			t.Errorf("%T: a truncated command has a scope", c.body)
		}
	}
}
