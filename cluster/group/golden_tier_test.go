package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v5/tier", volume.New, tierCommands, describeTier})
}

// tierCommands offloads two files, recalls one, and leaves it queued.
func tierCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	class := cluster.Class{Copies: 3, Remote: 2, RemoteAfter: 86400}
	dir := l.create(1, "cold", cluster.TypeDirectory)
	l.add(volume.SetClass{Ino: dir, Class: class})
	for i, name := range []string{"offloaded", "recalled"} {
		file, id := l.create(dir, name, cluster.TypeRegular), cluster.MakeBlobID(1, uint32(100+10*i))
		b := volume.NewBlob{ID: id, Set: 1, Epoch: 1, Len: 300_000, CRC: 7}
		index := l.add(volume.CommitExtents{Ino: file, Blobs: []volume.NewBlob{b}, Extents: []volume.NewExtent{{Len: b.Len, Blob: id}}})
		l.add(volume.Offload{Blob: id, From: id, To: id + 1, CRC: b.CRC, Object: volume.Object{
			ObjectSource: volume.ObjectSource{Remote: 2, Key: name}, Len: b.Len, Sums: []uint32{8, 9},
		}})
		if b.ID = id + 2; name == "recalled" {
			l.add(volume.Recode{Blob: id, From: id + 1, To: b})
			l.add(volume.ObjectsDeleted{Remote: 2, Blobs: []cluster.BlobID{id + 1}}) // its writer is not past it
		} else {
			l.add(volume.DequeueCold{Files: []volume.Mark{{Ino: file, Index: index}}})
		}
	}
	c := volume.NewConversion(dir, "/cold", class)
	c.CopyImported = true
	l.add(volume.PutConversion{Conversion: c})
	return l.commands
}

func describeTier(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	text := fmt.Sprintf("%susage %v\nqueue %v\ngarbage %v\n", describeVolumeV2(m), v.RemoteUsage(), v.ColdFiles(0, 9), v.ObjectGarbage(2, 0, 9))
	v.Objects(2, func(id cluster.BlobID, o volume.Object) bool {
		text += fmt.Sprintf("object %v: %q, %d bytes, checksums %v\n", id, o.Key, o.Len, o.Sums)
		return true
	})
	c, _ := v.Conversion(13)
	return text + fmt.Sprintf("conversion to remote %d after %d s, copy imported %v\n", c.Remote, c.RemoteAfter, c.CopyImported)
}
