package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/snapshot-grace", volume.New, snapshotGraceCommands, func(m *fsm.Machine) string {
		return describeSnapshots(m) + fmt.Sprintf("grace until %d\n", volume.View{Reader: m.Reader()}.SnapshotGrace())
	}})
}

// snapshotGraceCommands lowers a schedule with a grace period.
func snapshotGraceCommands() [][]byte {
	l, old := &goldenLog{commands: volumeCommands()}, volume.SnapshotSchedule{Daily: 7}
	l.add(volume.SetSnapshotSchedule{Schedule: old})
	l.add(volume.ChangeSnapshotSchedule{Old: old, New: volume.SnapshotSchedule{Daily: 1}, Grace: 3600e9})
	l.add(volume.RunSnapshotSchedule{Period: volume.Daily})
	return l.commands
}
