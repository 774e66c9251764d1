package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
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
