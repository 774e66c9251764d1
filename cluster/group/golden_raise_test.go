package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v12/raises", volume.New, raiseCommands, describeRaises})
}

// raiseCommands moves two trees out of a directory with one copy. The second is still queued.
func raiseCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	scratch, results := l.create(1, "scratch", cluster.TypeDirectory), l.create(1, "results", cluster.TypeDirectory)
	l.add(volume.SetClass{Ino: scratch, Class: cluster.Class{Copies: 1}})
	l.add(volume.SetClass{Ino: results, Class: cluster.Class{Copies: 3}})
	for _, name := range []string{"raised", "queued"} {
		l.create(l.create(scratch, name, cluster.TypeDirectory), "file", cluster.TypeRegular)
		l.add(volume.StepAudit{Raises: true})
		l.add(volume.Rename{FromDir: scratch, FromName: name, ToDir: results, ToName: name})
	}
	return l.commands
}

func describeRaises(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	text := describeVolumeV2(m) + fmt.Sprintf("moved files are queued: %t\n", v.Raising())
	for _, dir := range []string{"/results/raised", "/results/queued"} {
		a, _ := v.Inode(v.InodeBelow(v.DirAt(dir), "file"))
		text += fmt.Sprintf("%s/file has copies=%d\n", dir, a.Class.Copies)
	}
	return text
}
