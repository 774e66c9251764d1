package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v9/seal-sizes", volume.New, sealSizeCommands, func(m *fsm.Machine) string {
		text := describeVolumeV2(m)
		for _, s := range (volume.View{Reader: m.Reader()}).Seals() {
			text += fmt.Sprintf("seal of %s: %d bytes\n", s.Path, s.Bytes)
		}
		return text
	}})
}

// sealSizeCommands extends and shortens a marked file in each of two seals. Only the second seal follows the sizes.
func sealSizeCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	for _, name := range []string{"fixed", "following"} {
		dir := l.create(1, name, cluster.TypeDirectory)
		file := l.create(dir, "f", cluster.TypeRegular)
		id := l.add(volume.BeginSeal{Dir: dir, Path: "/main/" + name})
		l.add(volume.AdvanceSeal{ID: id, FollowSizes: name == "following"})
		for _, size := range []uint64{900, 700} {
			l.add(volume.SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: size}})
		}
	}
	return l.commands
}
