package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v11/traces", volume.New, traceCommands, describeTraces})
}

// traceCommands takes a snapshot of the new inodes 13 to 15. It then replaces the file 13 as an editor does,
// and moves its successor and the file 14 into the directory 15.
func traceCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	l.create(1, "edited", cluster.TypeRegular)
	l.create(1, "moved", cluster.TypeRegular)
	l.create(1, "private", cluster.TypeDirectory)
	l.add(volume.CreateSnapshot{Name: "traced"})
	l.add(volume.BeginTraces{})
	l.add(volume.Rename{FromDir: 1, FromName: "edited", ToDir: 1, ToName: "edited~"})
	l.create(1, "edited", cluster.TypeRegular)
	l.add(volume.Remove{Dir: 1, Name: "edited~"})
	l.add(volume.Rename{FromDir: 1, FromName: "moved", ToDir: 15, ToName: "moved"})
	l.add(volume.Rename{FromDir: 1, FromName: "edited", ToDir: 15, ToName: "edited"})
	return l.commands
}

func describeTraces(m *fsm.Machine) string {
	text, v := describeVolumeV2(m), volume.View{Reader: m.Reader()}
	for ino := cluster.Ino(13); ino <= 14; ino++ {
		w := v.Whereabouts(ino)
		text += fmt.Sprintf("inode %d has gone to directory %d, and has the successor %d\n", ino, w.Dir, w.Successor.Ino)
	}
	return text
}
