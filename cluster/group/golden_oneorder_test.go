package group

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v9/one-order", volume.New, oneOrderCommands, describeVolume})
}

// oneOrderCommands is the v1 log in a volume whose cookies do not depend on their directories.
func oneOrderCommands() [][]byte {
	commands := volumeCommands()
	format := volume.Format{HashKey: [16]byte{1, 2, 3}, Mode: 0o755, Class: cluster.Class{Copies: 3}, OneOrder: true}
	commands[0] = fsm.AppendCommand(nil, fsm.Envelope{Time: goldenTime}, format)
	return commands
}
