package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v8/rivals", volume.New, rivalsCommands, describeRivals})
}

func rivalsCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	dir := l.create(1, "converted", cluster.TypeDirectory)
	l.add(volume.PutConversion{Conversion: volume.Conversion{Dir: dir, Path: "/main/converted", Copies: 1, KeepsRivals: true}})
	return l.commands
}

func describeRivals(m *fsm.Machine) string {
	text := describeVolumeV2(m)
	for _, c := range (volume.View{Reader: m.Reader()}).Conversions() {
		text += fmt.Sprintf("conversion %d of %s keeps its rivals: %t\n", c.ID, c.Path, c.KeepsRivals)
	}
	return text
}
