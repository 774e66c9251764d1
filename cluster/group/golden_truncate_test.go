package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/truncate", volume.New, truncateCommands, describeTruncate})
}

// truncateCommands continues the first release's log with a large file that was emptied and
// written again, and whose old extents are partly freed.
func truncateCommands() [][]byte {
	const file = 7
	l := &goldenLog{commands: volumeCommands()}
	l.add(volume.StepAudit{})
	l.add(volume.Create{Dir: cluster.RootIno, Name: "emptied", Type: cluster.TypeRegular, Gen: 9})
	l.add(volume.CommitExtents{Ino: file, Extents: []volume.NewExtent{{Len: 1, Bytes: []byte("o")}}})
	for n := uint64(1); n < volume.MaxPunch; n *= 2 {
		l.add(volume.Clone{Src: file, Dst: file, DstOff: n, Len: n})
	}
	reserve := volume.Punch{Ino: file, Off: volume.MaxPunch, Len: 10, Extend: true, Reserve: true, Capacity: 1 << 30}
	l.add(reserve)
	l.add(volume.SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetSize}})
	l.add(volume.CommitExtents{Ino: file, Extents: []volume.NewExtent{{Len: 3, Bytes: []byte("new")}}})
	reserve.Off = 3
	l.add(reserve)
	l.add(volume.Reap{Max: volume.MaxPunch - 2})
	return l.commands
}

func describeTruncate(m *fsm.Machine) string {
	r := volume.Check(volume.View{Reader: m.Reader()}, func(volume.Problem) {})
	return describeVolume(m) + fmt.Sprintf("%d extents\nhash %x\n", r.Extents, fsm.StateHash(m.Reader()))
}
