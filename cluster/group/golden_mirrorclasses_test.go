package group

import (
	"fmt"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v8/mirror-classes", volume.New, mirrorClassesCommands, describeMirrorClasses})
}

// mirrorClassesCommands restores a file with its own class, and with its data in an encrypted object.
func mirrorClassesCommands() [][]byte {
	l := &goldenLog{commands: volumeCommands()[:3]}
	job := volume.Job{Type: "restore"}
	job.Version = l.add(volume.BeginMirror{Job: volume.PutJob{Job: job}})
	const key = 0x0123456789abcdef
	fence := l.add(volume.FenceKey{Key: key})
	id := cluster.MakeBlobID(1, 1)
	class := cluster.Class{Copies: 2, Code: cluster.Code{K: 2, M: 1}, Disk: cluster.HDD, Remote: 2, RemoteAfter: 60}
	l.add(volume.StageUpdates{Fence: job.Fence(), Updates: []volume.Update{{
		Ino: cluster.RootIno, Kind: volume.UpdateEntry, Pos: siphash.Hash(0, 1, []byte("file")) >> 1 &^ 7,
		Value: "file", Child: 9,
	}, {
		Ino: 9, Kind: volume.UpdateInode, WholeClass: true,
		Attr: cluster.Attr{Gen: 5, Type: cluster.TypeRegular, Mode: 0o640, Nlink: 1, Size: 100, Class: class},
	}, {
		Ino: 9, Kind: volume.UpdateData, KeyFence: fence,
		Blobs: []volume.NewBlob{{ID: id, Len: 100, CRC: 7}}, Extents: []volume.NewExtent{{Len: 100, Blob: id}},
		Object: &volume.Object{Remote: 2, Key: "f", Len: 100, Sums: []uint32{7}, KeyID: key},
	}}})
	l.add(volume.StepMirror{Fence: job.Fence(), To: volume.MirrorPoint{Chain: 77, Number: 1, Time: goldenTime}})
	return l.commands
}

func describeMirrorClasses(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	a, _ := v.Inode(9)
	text := describeMirror(m)
	text += fmt.Sprintf("ec=%v disk=%v remote %d after %d\n", a.Class.Code, a.Class.Disk, a.Class.Remote, a.Class.RemoteAfter)
	v.Objects(2, func(id cluster.BlobID, o volume.Object) bool {
		text += fmt.Sprintf("object %v: %q, %d bytes, key %v\n", id, o.Key, o.Len, o.KeyID)
		return true
	})
	return text
}
