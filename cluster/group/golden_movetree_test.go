package group

import (
	"fmt"
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v11/moved-tree", volume.New, movedTreeCommands, func(m *fsm.Machine) string {
		v := volume.View{Reader: m.Reader()}
		q := v.Quota(volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(v.DirAt("/limited"))})
		return describeVolumeV2(m) + fmt.Sprintf("the tree is inode %d, and its quota has %+v\n", v.DirAt("/limited/moved"), q.Used)
	}})
}

// movedTreeCommands moves a directory with a file into a quota tree. A second directory leaves that tree, and stays
// uncounted. A file of a snapshot then goes through the trash.
func movedTreeCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	limited, tree := l.create(cluster.RootIno, "limited", cluster.TypeDirectory), l.create(cluster.RootIno, "tree", cluster.TypeDirectory)
	l.create(tree, "a", cluster.TypeRegular)
	l.add(volume.AtPath{Path: "/limited", Dir: limited, Command: volume.SwapQuota{Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(limited)}}})
	l.add(volume.MoveTree{Ino: tree, From: "/tree", To: "/limited/moved", Keep: []cluster.Ino{cluster.RootIno}})
	l.add(volume.CountQuotas{})
	leaving := l.create(limited, "leaving", cluster.TypeDirectory)
	file := l.create(leaving, "b", cluster.TypeRegular)
	l.add(volume.MoveTree{Ino: leaving, From: "/limited/leaving", To: "/left"})
	l.add(volume.BeginTraces{})
	l.add(volume.CreateSnapshot{Name: "traced"})
	l.add(volume.RemoveTree{Dir: leaving, Name: "b", Ino: file, Path: "/left/b", Due: math.MaxInt64})
	l.add(volume.UndoRemoval{Ino: file, Dir: leaving, Name: "back"})
	return l.commands
}
