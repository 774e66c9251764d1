package group

import (
	"fmt"
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v12/trash-marks", volume.New, trashMarkCommands, func(m *fsm.Machine) string {
		text, v := describeVolumeV2(m), volume.View{Reader: m.Reader()}
		for _, r := range v.Removals() {
			a, _ := v.Inode(r.Ino)
			text += fmt.Sprintf("removal of %q, marked %t\n", r.Path, v.InTrash(&a))
		}
		return text
	}})
}

// trashMarkCommands frees a bin, undoes a removal, and leaves a removed file with its mark.
func trashMarkCommands() [][]byte {
	l := &goldenLog{commands: freeBinCommands(), lastIno: 16, seq: 5}
	const bin = 16
	l.add(volume.FreeRemoval{Ino: bin, Max: 8, Early: true, DatesHolds: true})
	file := l.create(cluster.RootIno, "marked", cluster.TypeRegular)
	removal := volume.RemoveTree{Dir: cluster.RootIno, Name: "marked", Ino: file, Path: "/marked", Due: math.MaxInt64}
	l.add(removal)
	l.add(volume.UndoRemoval{Ino: file, Dir: cluster.RootIno, Name: "marked", MovesLinks: true})
	removed := goldenTime + cluster.Time(len(l.commands))
	l.add(removal)
	l.add(volume.SizeRemoval{Ino: file, Removed: removed, Files: []volume.RemovedFile{{Ino: file, Names: 1}}})
	return l.commands
}
