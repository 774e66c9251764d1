package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v10/joined", volume.New, joinedCommands, describeJoined})
}

var joinedOrigins = fsm.Origins{{Session: [16]byte{7}, Slot: 1, Seq: 5, Ordered: true}, {Session: [16]byte{7}, Slot: 2, Seq: 9, Ordered: true}}

func joinedCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	ino := l.create(1, "joined", cluster.TypeRegular)
	l.add(volume.CommitExtents{Ino: ino, Extents: []volume.NewExtent{{Len: 2, Bytes: []byte("ab")}}, Joined: joinedOrigins})
	return l.commands
}

func describeJoined(m *fsm.Machine) string {
	text := describeVolumeV2(m)
	for _, o := range joinedOrigins {
		stored, found := fsm.LoadResult(m.Reader(), &o)
		text += fmt.Sprintf("slot %d has a result: %v, of kind %d\n", o.Slot, found, stored.Kind)
	}
	return text
}
