package group

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// outcome is f.Error, but returns raft.ErrRaftShutdown once Raft has shut down. Raft never
// answers the log entries that are queued at that time. Its futures have an exported field
// for this case, but it leaves that unset, and their types are not exported.
func (g *Group) outcome(f raft.Future) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer { // otherwise f has already failed
		// Starting at the embedded struct avoids a search that allocates.
		v.Elem().Field(0).FieldByName("ShutdownCh").Set(reflect.ValueOf(g.halted))
	}
	return f.Error()
}
