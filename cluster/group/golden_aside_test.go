package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v11/aside", volume.New, asideCommands, describeAsides})
}

func asideName(ino cluster.Ino) string { return fmt.Sprintf(".nfs%016x00000001", uint64(ino)) }

// asideCommands renames the new inodes 13 to 15 aside, and ends the last two of those Asides.
func asideCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	for range 3 {
		l.create(1, "used", cluster.TypeRegular)
		l.add(volume.Rename{FromDir: 1, FromName: "used", ToDir: 1, ToName: asideName(l.lastIno), Aside: true, Machine: "client", Opened: true})
		l.add(volume.ReleaseUnlinked{Inos: []cluster.Ino{l.lastIno}})
	}
	l.add(volume.Remove{Dir: 1, Name: asideName(14)})
	l.add(volume.Link{Ino: 15, Dir: 1, Name: asideName(15)})
	return l.commands
}

func describeAsides(m *fsm.Machine) string {
	text, v := describeVolumeV2(m), volume.View{Reader: m.Reader()}
	for ino := cluster.Ino(13); ino <= 15; ino++ {
		a, ok := v.Aside(ino)
		text += fmt.Sprintf("inode %d is held: %t, and aside: %t %+v\n", ino, v.Held(ino), ok, a)
	}
	return text
}
