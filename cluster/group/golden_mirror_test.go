package group

import (
	"fmt"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v5/mirror", volume.New, mirrorCommands, describeMirror})
}

// mirrorCommands restores a file to a new volume, and leaves its next update staged.
func mirrorCommands() [][]byte {
	l := &goldenLog{commands: volumeCommands()[:3]}
	job := volume.Job{Type: "verify", Name: "vault:main", Due: goldenTime, Spec: []byte("spec"), Cursor: []byte("cursor"), Error: "down", Failures: 2}
	l.add(volume.DeleteJob{JobKey: job.JobKey, ID: l.add(volume.PutJob{Job: job})})
	job.Type, job.Progress = "restore", volume.JobProgress{Files: 1, TotalFiles: 2, Bytes: 3, TotalBytes: 4}
	job.Version = l.add(volume.BeginMirror{Job: volume.PutJob{Job: job}})
	stage := func(updates ...volume.Update) { l.add(volume.StageUpdates{Fence: job.Fence(), Updates: updates}) }
	data := func(n uint32) volume.Update {
		id := cluster.MakeBlobID(1, n)
		return volume.Update{
			Ino: 9, Kind: volume.UpdateData, Blobs: []volume.NewBlob{{ID: id, Set: 1, Epoch: 1, Len: 100, CRC: n}},
			Extents: []volume.NewExtent{{Len: 100, Blob: id}, {Off: 100, Len: 100}, {Off: 200, Len: 1, Bytes: []byte("x")}},
		}
	}
	inode, xattr := volume.UpdateKey{Ino: 9, Kind: volume.UpdateInode}, volume.UpdateKey{Ino: 9, Kind: volume.UpdateXattr, Xattr: "color"}
	entry := volume.UpdateKey{Ino: cluster.RootIno, Kind: volume.UpdateEntry, Pos: siphash.Hash(0, 1, []byte("file")) >> 1 &^ 7}
	stage(
		volume.Update{UpdateKey: entry, Value: "file", Child: 9},
		volume.Update{UpdateKey: inode, Attr: cluster.Attr{Gen: 5, Type: cluster.TypeRegular, Mode: 0o640, Nlink: 1, UID: 7, Size: 201}},
		volume.Update{UpdateKey: xattr, Value: "red"}, data(1),
	)
	l.add(volume.StepMirror{Fence: job.Fence(), To: volume.MirrorPoint{Chain: 77, Number: 1, Time: goldenTime}})
	stage(data(2))
	l.add(volume.StepMirror{Fence: job.Fence(), Action: volume.MirrorDiscard})
	stage(volume.Update{UpdateKey: xattr, Remove: true}, data(3))
	return l.commands
}

func describeMirror(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	mirror, _ := v.Mirror()
	text := describeVolume(m) + fmt.Sprintf("mirror at %v, %d staged\n", mirror.At, mirror.Staged)
	for _, j := range v.Jobs("") {
		text += fmt.Sprintf("job %d %v: %s %s %v %q\n", j.ID, j.JobKey, j.Spec, j.Cursor, j.Progress, j.Error)
	}
	return text + fmt.Sprintf("hash %x\n", fsm.StateHash(m.Reader()))
}
