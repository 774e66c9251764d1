package group

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/rollback", volume.New, rollbackCommands, describeVolumeV2})
}

// rollbackCommands leaves a pin, a discarded file, and a file that was renamed and changed conditionally.
func rollbackCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	discarded, kept := l.create(cluster.RootIno, "discarded", cluster.TypeRegular), l.create(cluster.RootIno, "kept", cluster.TypeRegular)
	touch := func(ino cluster.Ino) uint64 { return l.add(volume.SetXattr{Ino: ino, Name: "x"}) }
	l.add(volume.CreateSnapshot{Name: "undo"})
	l.add(volume.PinSnapshots{Dir: cluster.RootIno, IDs: []volume.SnapshotID{1}})
	l.add(volume.IfUnchanged{Ino: discarded, Change: touch(discarded), Command: volume.Remove{Dir: cluster.RootIno, Name: "discarded"}})
	l.add(volume.IfUnchanged{Ino: kept, Change: touch(kept), Command: volume.RemoveXattr{Ino: kept, Name: "x"}})
	l.add(volume.IfUnchanged{Ino: kept, Command: volume.Rename{FromDir: cluster.RootIno, FromName: "kept", ToDir: cluster.RootIno, ToName: "moved"}})
	return l.commands
}
