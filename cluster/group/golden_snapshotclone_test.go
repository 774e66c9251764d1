package group

import "github.com/hawserfs/hawser/cluster/fsm/volume"

func init() {
	goldenStates = append(goldenStates, goldenState{"v5/snapshot-clone", volume.New, snapshotCloneCommands, describeSnapshots})
}

// snapshotCloneCommands rolls a file back to its version in a snapshot.
func snapshotCloneCommands() [][]byte {
	const file = 3
	l := &goldenLog{commands: snapshotCommands()}
	l.seq = uint64(len(l.commands) - len(volumeCommands()))
	l.add(volume.Clone{Snapshot: 1, Src: file, Dst: file})
	return l.commands
}
