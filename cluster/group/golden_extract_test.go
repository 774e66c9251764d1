package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/extract", volume.New, extractCommands, describeExtract},
		goldenState{"v11/extract-files", volume.New, extractFilesCommands, describeExtract},
		goldenState{"v11/mirror-shared", volume.New, sharedMirrorCommands, describeExtract})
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

// goldenSharedBlob holds two files of 2,000 bytes.
var goldenSharedBlob = volume.NewBlob{ID: cluster.MakeBlobID(1, 1), Set: 1, Epoch: 1, Len: 4000, CRC: 7}

// extractFilesCommands restores two files with one blob into a writable volume.
func extractFilesCommands() [][]byte {
	l := &goldenLog{commands: volumeCommands()[:3]}
	job := volume.Job{Type: "extract", Name: "/main/tree"}
	job.Version = l.add(volume.PutJob{Job: job})
	c := volume.ExtractFiles{Fence: job.Fence(), Blobs: []volume.NewBlob{goldenSharedBlob}}
	for i := range uint32(2) {
		c.Dirs = append(c.Dirs, cluster.RootIno)
		c.Files = append(c.Files, volume.MigrationStep{
			Name: fmt.Sprint(i), Attr: cluster.Attr{Gen: 5, Type: cluster.TypeRegular, Mode: 0o640, UID: 7, Size: 2000, Mtime: 9},
			Xattrs: []volume.Xattr{{Name: "color", Value: "red"}}, Extents: []volume.NewExtent{{Len: 2000, Blob: goldenSharedBlob.ID, BlobOff: 2000 * i}},
		})
	}
	l.add(c)
	return l.commands
}

// sharedMirrorCommands stages two files with one blob in a mirror.
func sharedMirrorCommands() [][]byte {
	l := &goldenLog{commands: volumeCommands()[:3]}
	job := volume.Job{Type: "restore"}
	job.Version = l.add(volume.BeginMirror{Job: volume.PutJob{Job: job}})
	c := volume.StageUpdates{Fence: job.Fence(), SharesBlobs: true}
	for i := range uint32(2) {
		ino := cluster.Ino(8 + i)
		c.Updates = append(c.Updates, volume.Update{
			Ino: ino, Kind: volume.UpdateInode, Attr: cluster.Attr{Gen: 5, Type: cluster.TypeRegular, Mode: 0o640, Nlink: 1, Size: 2000},
		}, volume.Update{
			Ino: ino, Kind: volume.UpdateData, Blobs: []volume.NewBlob{goldenSharedBlob},
			Extents: []volume.NewExtent{{Len: 2000, Blob: goldenSharedBlob.ID, BlobOff: 2000 * i}},
		})
	}
	l.add(c)
	return l.commands
}

func describeExtract(m *fsm.Machine) string {
	return describeVolume(m) + fmt.Sprintf("hash %x\n", fsm.StateHash(m.Reader()))
}
