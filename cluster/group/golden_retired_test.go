package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v10/retired", volume.New, retiredCommands, describeRetired})
}

// retiredCommands opens and retires writer 2, and then removes a file, which that writer must not hold.
func retiredCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	l.create(1, "removed", cluster.TypeRegular)
	l.add(&fsm.OpenWriter{Node: "stopped", Nonce: 1})
	l.add(&fsm.FenceWriter{Writer: 2, Retired: true})
	l.add(volume.Remove{Dir: 1, Name: "removed"})
	return l.commands
}

func describeRetired(m *fsm.Machine) string {
	text := describeVolumeV2(m)
	for _, w := range m.Writers() {
		text += fmt.Sprintf("writer %d of %s is retired: %t\n", w.ID, w.Node, w.Retired)
	}
	volume.View{Reader: m.Reader()}.Unlinked(func(u volume.Unlinked) bool {
		text += fmt.Sprintf("inode %d is held by the writers %v\n", u.Ino, u.Holders)
		return true
	})
	return text
}
