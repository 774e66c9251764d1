package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

func TestPinOutlastsItsWriter(t *testing.T) {
	e := newData(t)
	e.open("a", "a")
	id := e.snapshot("s")
	e.wantErr(PinSnapshots{Dir: cluster.RootIno, IDs: []SnapshotID{id + 1}}, cluster.ESTALE)
	e.must("a", PinSnapshots{Dir: cluster.RootIno, IDs: []SnapshotID{id}})
	e.now += 2 * HoldTime
	e.wantErr(DeleteSnapshot{ID: id}, cluster.ECONFLICT)
	e.open("restarted", "a")
	e.wantErr(DeleteSnapshot{ID: id}, cluster.ECONFLICT)
	e.now += HoldTime + 1
	e.must("", DeleteSnapshot{ID: id})
}

func TestPinOutlastsRetiredWriter(t *testing.T) {
	e := newData(t)
	a := e.open("a", "a")
	id := e.snapshot("s")
	e.must("a", PinSnapshots{Dir: cluster.RootIno, IDs: []SnapshotID{id}})
	e.must("", &fsm.FenceWriter{Writer: a.id, Retired: true})
	e.wantErr(DeleteSnapshot{ID: id}, cluster.ECONFLICT)
}

func TestRollbacksOfOneDirectoryKeepTheirPins(t *testing.T) {
	e := newData(t)
	e.open("a", "a")
	e.open("b", "b")
	id := e.snapshot("s")
	e.must("a", PinSnapshots{Dir: cluster.RootIno, IDs: []SnapshotID{id}})
	e.must("b", PinSnapshots{Dir: cluster.RootIno, IDs: []SnapshotID{id}})
	e.must("b", PinSnapshots{Dir: cluster.RootIno})
	e.wantErr(DeleteSnapshot{ID: id}, cluster.ECONFLICT)
	// The repetition of an interrupted rollback releases that one's pin too.
	e.open("restarted", "a")
	e.must("b", PinSnapshots{Dir: cluster.RootIno})
	e.must("", DeleteSnapshot{ID: id})
}
