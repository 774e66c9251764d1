package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/extract", volume.New, extractCommands, describeExtract})
}

// extractCommands restores a file with two names in a staging directory, and publishes both.
func extractCommands() [][]byte {
	const staging, file = cluster.RootIno + 1, cluster.RootIno + 2
	l := &goldenLog{commands: volumeCommands()[:3]}
	job := volume.Job{Type: "extract", Name: "/main/file"}
	job.Version = l.add(volume.PutJob{Job: job})
	step := func(action volume.ExtractAction, dir cluster.Ino, name string, u volume.Update) {
		l.add(volume.Extract{Fence: job.Fence(), Action: action, Dir: dir, Name: name, Staging: ".staging", Update: u})
	}
	key := func(ino cluster.Ino, kind volume.UpdateKind) volume.UpdateKey {
		return volume.UpdateKey{Ino: ino, Kind: kind}
	}
	inode := volume.Update{UpdateKey: key(file, volume.UpdateInode), Attr: cluster.Attr{Gen: 5, Type: cluster.TypeRegular, Mode: 0o640, Nlink: 2, UID: 7, Size: 300, Mtime: 9}}
	step(volume.ExtractCreate, cluster.RootIno, ".staging", volume.Update{UpdateKey: key(0, volume.UpdateInode), Attr: cluster.Attr{Gen: 4, Type: cluster.TypeDirectory}})
	step(volume.ExtractCreate, staging, "a", inode)
	step(volume.ExtractLink, staging, "b", volume.Update{UpdateKey: key(0, volume.UpdateEntry), Child: file})
	step(volume.ExtractContents, 0, "", volume.Update{Ino: file, Kind: volume.UpdateXattr, Xattr: "color", Value: "red"})
	step(volume.ExtractContents, 0, "", volume.Update{UpdateKey: key(file, volume.UpdateData), Extents: []volume.NewExtent{{Off: 200, Len: 1, Bytes: []byte("x")}}})
	step(volume.ExtractFinish, 0, "", inode)
	step(volume.ExtractPublish, cluster.RootIno, "file", volume.Update{UpdateKey: key(staging, volume.UpdateEntry), Value: "a"})
	step(volume.ExtractPublish, cluster.RootIno, "link", volume.Update{UpdateKey: key(staging, volume.UpdateEntry), Value: "b"})
	return l.commands
}

func describeExtract(m *fsm.Machine) string {
	return describeVolume(m) + fmt.Sprintf("hash %x\n", fsm.StateHash(m.Reader()))
}
