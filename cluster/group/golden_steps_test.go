package group

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v5/steps", volume.New, stepCommands, func(m *fsm.Machine) string {
		return describeQuotas(m) + describeSnapshots(m)
	}})
}

// stepCommands continues the first release's log with the bounded steps and swaps of level 5.
func stepCommands() [][]byte {
	const dir, file = 2, 3
	l := &goldenLog{commands: volumeCommands()}
	l.add(volume.CreateSnapshot{Name: "s"})
	l.add(volume.Punch{Ino: file, Len: 1 << 20, Extend: true, Reserve: true, Capacity: 1 << 30, CountReserved: true})
	l.add(volume.Punch{Ino: file, Off: 40_000, Len: 500_000, CountReserved: true})
	l.add(volume.StepRestore{ID: l.add(volume.BeginRestore{Snapshot: 1, Source: dir, Dir: cluster.RootIno, Name: "back"})})
	l.add(volume.SwapSnapshotSchedule{New: volume.SnapshotSchedule{Daily: 7}})
	l.add(volume.SwapQuota{Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: dir}, New: volume.Limits{Hard: volume.Usage{Inodes: 9}}})
	return l.commands
}
