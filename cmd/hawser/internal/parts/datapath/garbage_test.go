package datapath

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
)

// TestAsideIsNoGarbage has an NFSv3 client use a removed file. Writes to full disks must not wait for its space.
func TestAsideIsNoGarbage(t *testing.T) {
	const root, ino = cluster.RootIno, cluster.RootIno + 1
	v, name := jobtest.NewVolume(t), fmt.Sprintf(".nfs%016x00000001", uint64(ino))
	apply := func(c fsm.Body) {
		t.Helper()
		if _, err := v.Apply(c, func(uint64) fsm.Envelope { return fsm.Envelope{Time: v.Now()} }); err != nil {
			t.Fatal(err)
		}
	}
	apply(volume.Format{Class: cluster.Class{Copies: 1}, Mode: 0o777})
	apply(volume.Create{Dir: root, Name: "f", Type: cluster.TypeRegular, Gen: 1})
	apply(volume.Rename{FromDir: root, FromName: "f", ToDir: root, ToName: name, Aside: true})
	if !isOpen(v.View(), ino) {
		t.Error("a file with a hidden name counts as garbage")
	}
	apply(volume.Remove{Dir: root, Name: name})
	if isOpen(v.View(), ino) {
		t.Error("the file counts as open after the removal of its hidden name")
	}
}
