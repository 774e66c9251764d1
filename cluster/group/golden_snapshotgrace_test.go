package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/period"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/snapshot-grace", volume.New, snapshotGraceCommands, func(m *fsm.Machine) string {
		return describeSnapshots(m) + fmt.Sprintf("grace until %d\n", volume.View{Reader: m.Reader()}.SnapshotGrace())
	}}, goldenState{"v11/monthly", volume.New, monthlyCommands, describeSnapshots})
}

// snapshotGraceCommands lowers a schedule with a grace period.
func snapshotGraceCommands() [][]byte {
	l, old := &goldenLog{commands: volumeCommands()}, volume.SnapshotSchedule{Daily: 7}
	l.add(volume.SetSnapshotSchedule{Schedule: old})
	l.add(volume.ChangeSnapshotSchedule{Old: old, New: volume.SnapshotSchedule{Daily: 1}, Grace: 3600e9})
	l.add(volume.RunSnapshotSchedule{Period: period.Daily})
	return l.commands
}

// monthlyCommands turns monthly snapshots on, and lowers their count with a grace period.
func monthlyCommands() [][]byte {
	l, old := &goldenLog{commands: volumeCommands()}, volume.SnapshotSchedule{Daily: 7, Monthly: 12}
	l.add(volume.SwapSnapshotSchedule{New: old})
	l.add(volume.RunSnapshotSchedule{Period: period.Monthly})
	l.add(volume.ChangeSnapshotSchedule{Old: old, New: volume.SnapshotSchedule{Monthly: 1}, Grace: 3600e9})
	return l.commands
}
