package group

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v5/layouts", volume.New, layoutCommands, describeVolumeV2})
}

// layoutCommands ends with a partly fenced write layout.
func layoutCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	file := l.create(1, "striped", cluster.TypeRegular)
	l.add(volume.PutState{Ino: file, State: volume.State{Other: volume.StateID{1}, Client: 7, Access: volume.ShareWrite}})
	l.add(volume.GrantLayout{Ino: file, Client: 7})
	layout := volume.WriteLayout{Client: 7, Generation: uint64(len(l.commands)) + 1} // the log begins at 2
	l.add(volume.FenceLayouts{Ino: file, Client: 7, Start: 4, End: 8})
	l.add(volume.CommitExtents{Ino: file, Layout: layout, Extents: []volume.NewExtent{{Len: 4, Bytes: []byte("data")}}})
	return l.commands
}
