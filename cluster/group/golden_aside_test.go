package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v11/aside", volume.New, asideCommands, describeAsides},
		goldenState{"v12/counted-aside", volume.New, countedAsideCommands, describeCountedAsides})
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
		a := append(v.Asides(ino), volume.Aside{})[0]
		text += fmt.Sprintf("inode %d is held: %t, and aside: %t {Dir:%d Name:%s UID:%d Machine:%s Opened:%t}\n",
			ino, v.Held(ino), a.Dir != 0, a.Dir, a.Name, a.UID, a.Machine, a.Opened)
	}
	return text
}

// countedAsideCommands hides both names of the new file 13, and the name of the new socket 14.
func countedAsideCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	hide := func(name string, counter int) {
		hidden := fmt.Sprintf(".nfs%016x%08x", uint64(l.lastIno), counter)
		l.add(volume.Rename{FromDir: 1, FromName: name, ToDir: 1, ToName: hidden, Aside: true, Machine: "1 client", Counted: true})
	}
	l.create(1, "used", cluster.TypeRegular)
	l.add(volume.Link{Ino: l.lastIno, Dir: 1, Name: "used too"})
	hide("used", 1)
	hide("used too", 2)
	l.create(1, "socket", cluster.TypeSocket)
	hide("socket", 3)
	return l.commands
}

func describeCountedAsides(m *fsm.Machine) string {
	text := describeVolumeV2(m)
	for _, a := range (volume.View{Reader: m.Reader()}).AsidesBelow("") {
		text += fmt.Sprintf("%s of %q since %d, shared: %t; its file counts %d\n", a.Path, a.Machine, a.Since, a.Shared, a.File.Hidden)
	}
	return text
}
