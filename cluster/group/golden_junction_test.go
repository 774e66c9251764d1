package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/junction", volume.New, junctionCommands, func(m *fsm.Machine) string {
		return describeVolumeV2(m) + fmt.Sprintf("junctions %+v\n", volume.View{Reader: m.Reader()}.Junctions())
	}})
}

// junctionCommands pins two directories, and releases one of them.
func junctionCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	outer := l.create(cluster.RootIno, "outer", cluster.TypeDirectory)
	for i, name := range []string{"kept", "released"} {
		dirs := []cluster.Ino{outer, l.create(outer, name, cluster.TypeDirectory)}
		l.add(volume.PinJunction{ID: uint64(300 + i), Target: cluster.VolumeID(2 + i), Path: "/outer/" + name, Dirs: dirs})
	}
	l.add(volume.UnpinJunction{ID: 301})
	return l.commands
}
