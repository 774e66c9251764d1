package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates,
		goldenState{"v6/parents", volume.New, func() [][]byte { return parentCommands(volume.IndexParents{}) }, describeParents},
		goldenState{"v8/names-only", volume.New, func() [][]byte { return parentCommands(volume.IndexParents{NamesOnly: true}) }, describeParents})
}

func describeParents(m *fsm.Machine) string {
	text := describeVolumeV2(m)
	for ino := range cluster.Ino(17) {
		if dirs := (volume.View{Reader: m.Reader()}).Parents(ino + 1); dirs != nil {
			text += fmt.Sprintf("inode %d is in %v\n", ino+1, dirs)
		}
	}
	return text
}

// parentCommands indexes a volume, and leaves a hard link and an unlinked file whose directory is gone.
func parentCommands(index volume.IndexParents) [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	outer := l.create(cluster.RootIno, "outer", cluster.TypeDirectory)
	inner := l.create(outer, "inner", cluster.TypeDirectory)
	linked := l.create(outer, "linked", cluster.TypeRegular)
	l.add(index)
	l.add(volume.Link{Ino: linked, Dir: cluster.RootIno, Name: "outside"})
	l.create(inner, "unlinked", cluster.TypeRegular)
	l.add(volume.Remove{Dir: inner, Name: "unlinked"})
	l.add(volume.Remove{Dir: outer, Name: "inner"})
	return l.commands
}
