package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v10/touch", volume.New, touchCommands, describeTouches})
}

// touchCommands updates the access times of inodes 13 and 14. The second has changed since it was read.
func touchCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	read := l.create(1, "read", cluster.TypeRegular)
	restored := l.create(1, "restored", cluster.TypeRegular)
	seen := uint64(len(l.commands))
	l.add(volume.SetAttr{Ino: restored, Attr: cluster.SetAttr{Mask: cluster.SetAtime, Atime: 5}})
	l.add(volume.Touch{Inos: []cluster.Ino{read, restored}, Atime: 1 << 62, Seen: seen})
	return l.commands
}

func describeTouches(m *fsm.Machine) string {
	view := volume.View{Reader: m.Reader()}
	read, _ := view.Inode(13)
	restored, _ := view.Inode(14)
	return describeVolumeV2(m) + fmt.Sprintf("access times: %d and %d\n", read.Atime, restored.Atime)
}
