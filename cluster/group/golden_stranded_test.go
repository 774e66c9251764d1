package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v9/stranded", volume.New, strandedCommands, describeStranded})
}

// strandedCommands continues the first release's log with a blob of each fate.
func strandedCommands() [][]byte {
	const tiny, set = 4, 3
	l := &goldenLog{commands: volumeCommands()}
	l.add(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{2, 1}, Copies: 2}})
	for i, fate := range []volume.Fate{volume.FateStranded, volume.FateLost, volume.FateRescued} {
		id := cluster.MakeBlobID(1, uint32(4+i))
		l.add(volume.CommitExtents{
			Ino: tiny, Blobs: []volume.NewBlob{{ID: id, Set: set, Epoch: 1, Len: 5}}, Extents: []volume.NewExtent{{Off: uint64(5 * i), Len: 5, Blob: id}},
		})
		l.add(volume.JudgeBlobs{Verdicts: []volume.Verdict{
			{Blob: id, Set: set, Epoch: 1, Fate: volume.FateStranded}, {Blob: id, Set: set, Epoch: 1, Fate: fate},
		}})
	}
	return l.commands
}

func describeStranded(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	text := describeVolume(m)
	v.StrandedBlobs(0, func(id cluster.BlobID) bool {
		b, _ := v.StoredBlob(id)
		s, _ := v.Stranding(&b)
		text += fmt.Sprintf("blob %v is stranded on %v, lost: %v\n", id, s.Members, s.Lost)
		return true
	})
	for _, t := range v.StrandedTallies() {
		text += fmt.Sprintf("%d blobs of %d bytes are stranded on %v, lost: %v\n", t.Blobs, t.Bytes, t.Members, t.Lost)
	}
	return text
}
