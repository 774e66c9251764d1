package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v9/windows", volume.New, windowCommands, describeWindows})
}

// windowCommands writes across the border of two windows, and then packs and parks a third window.
func windowCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	l.add(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{4, 5, 6}, Copies: 3}})
	file, data := l.create(1, "with windows", cluster.TypeRegular), []byte("data")
	const third = 2 * volume.WindowSize
	index := l.add(volume.CommitExtents{Ino: file, MarkWindows: true, Extents: []volume.NewExtent{
		{Off: volume.WindowSize - 1, Len: 4, Bytes: data}, {Off: third, Len: 4, Bytes: data},
	}})
	id := cluster.MakeBlobID(1, 100)
	l.add(volume.Relocate{
		Blobs: []volume.NewBlob{{ID: id, Set: 3, Epoch: 1, Len: 4}},
		Moves: []volume.Move{{Ino: file, Off: third, Len: 4, CRC: volume.InlineSum(data), NewBlob: id}},
		Windows: []volume.WindowDone{
			{Ino: file, Number: 2, List: volume.Written, Index: index, Park: true},
		},
	})
	return l.commands
}

func describeWindows(m *fsm.Machine) string {
	view, text := volume.View{Reader: m.Reader()}, describeVolumeV2(m)
	for _, list := range []volume.WindowList{volume.Written, volume.Parked} {
		view.WindowMarks(list, volume.Window{}, func(w volume.WindowMark) bool {
			text += fmt.Sprintf("list %d: window %d of inode %d, index %d, times %d and %d, %d inline bytes\n",
				list, w.Number, w.Ino, w.Index, w.Since, w.Last, w.Inline)
			return true
		})
	}
	total, _ := view.InlineBytes()
	return text + fmt.Sprintf("inline bytes: %d\n", total)
}
