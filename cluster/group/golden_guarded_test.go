package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v9/guarded", volume.New, guardedCommands, describeGuarded})
}

// guardedCommands ends with a commit that passes only because the commit before it is listed.
func guardedCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	l.add(volume.SetClass{Ino: cluster.RootIno, Class: cluster.Class{Consistency: cluster.Relaxed, Copies: 3}})
	opened, written := l.create(1, "opened", cluster.TypeRegular), l.create(1, "shared by ranks", cluster.TypeRegular)
	open := volume.PutState{Ino: opened, State: volume.State{Other: volume.StateID{9}, Client: 9, Access: volume.ShareWrite}}
	seen := l.add(volume.PutListedState{PutState: open, Listed: true})
	for off := range uint64(2) {
		l.add(volume.CommitExtents{Ino: written, Extents: []volume.NewExtent{{Off: off, Len: 1, Bytes: []byte("x")}}, Seen: seen, Listed: true})
	}
	return l.commands
}

func describeGuarded(m *fsm.Machine) string {
	view := volume.View{Reader: m.Reader()}
	e, _ := view.Lookup(cluster.RootIno, "opened")
	a, _ := view.Inode(e.Ino)
	return describeVolumeV2(m) + fmt.Sprintf("inode %d was opened since its last change: %v\n", a.Ino, view.MayBeReplaced(a.Ino, a.Change))
}
