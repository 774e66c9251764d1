package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v9/set-sizes", volume.New, setSizeCommands, describeSetSizes})
}

// setSizeCommands counts set 1, splits the new set 3 into the closed sets 5 and 6, merges those, and
// begins to move the result. Set 2 stays uncounted.
func setSizeCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	set := volume.ReplicaSet{Members: []cluster.StoreID{4, 5, 6}, Copies: 3}
	l.add(volume.CountSets{Sets: []cluster.ReplicaSetID{1}})
	l.add(volume.PutReplicaSet{Set: set, Counted: true})
	l.add(volume.PutReplicaSets{Sets: []volume.ReplicaSet{set}, Counted: true})
	file := l.create(1, "in closed sets", cluster.TypeRegular)
	for i := range uint32(3) {
		id := cluster.MakeBlobID(1, 100+i)
		l.add(volume.CommitExtents{
			Ino: file, Blobs: []volume.NewBlob{{ID: id, Set: 3, Epoch: 1, Len: 20_000, CRC: i}},
			Extents: []volume.NewExtent{{Off: uint64(i) * 20_000, Len: 20_000, Blob: id}},
		})
	}
	passed := fsm.Envelope{Time: goldenTime + cluster.Time(len(l.commands)), Writer: 1, Lane: 3, Seq: 1, LowWater: 103}
	l.commands = append(l.commands, fsm.AppendCommand(nil, passed, volume.Touch{}))
	l.add(volume.TransferBlobs{From: 3, Limit: 30_000})
	l.add(volume.TransferBlobs{From: 3, After: cluster.MakeBlobID(1, 101), Limit: 30_000})
	l.add(volume.TransferBlobs{From: 6, To: 5, Limit: 40_000})
	l.add(volume.DropSets{Sets: []cluster.ReplicaSetID{5, 6}})
	set.ID, set.Epoch, set.State = 5, 1, volume.ReadOnly
	l.add(volume.PutReplicaSet{Set: set})
	return l.commands
}

func describeSetSizes(m *fsm.Machine) string {
	view, text := volume.View{Reader: m.Reader()}, describeVolumeV2(m)
	for _, set := range view.ReplicaSets() {
		size := view.SetSize(set.ID)
		text += fmt.Sprintf("set %d: closed %v, counted %v, %d blobs, %d bytes\n", set.ID, set.Closed, size.Counted(), size.Blobs, size.Bytes)
	}
	return text + fmt.Sprintf("changes of sets: %d\n", view.SetChanges())
}
