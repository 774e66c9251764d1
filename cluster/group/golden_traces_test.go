package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v11/traces", volume.New, traceCommands, describeTraces},
		goldenState{"v12/old-versions", volume.New, oldVersionCommands, describeOldVersions})
}

// traceCommands takes a snapshot of the new inodes 13 to 15. It then replaces the file 13 as an editor does,
// and moves its successor and the file 14 into the directory 15.
func traceCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	l.create(1, "edited", cluster.TypeRegular)
	l.create(1, "moved", cluster.TypeRegular)
	l.create(1, "private", cluster.TypeDirectory)
	l.add(volume.CreateSnapshot{Name: "traced"})
	l.add(volume.BeginTraces{})
	l.add(volume.Rename{FromDir: 1, FromName: "edited", ToDir: 1, ToName: "edited~"})
	l.create(1, "edited", cluster.TypeRegular)
	l.add(volume.Remove{Dir: 1, Name: "edited~"})
	l.add(volume.Rename{FromDir: 1, FromName: "moved", ToDir: 15, ToName: "moved"})
	l.add(volume.Rename{FromDir: 1, FromName: "edited", ToDir: 15, ToName: "edited"})
	return l.commands
}

// describeTraces reads the stored traces itself, because the product only replays them. A trace begins with
// one byte and the file's latest name.
func describeTraces(m *fsm.Machine) string {
	text, v := describeVolumeV2(m), volume.View{Reader: m.Reader()}
	for ino := cluster.Ino(13); ino <= 14; ino++ {
		val, _ := v.Get(nil, codec.AppendUint64([]byte("Nt"), uint64(ino)))
		d := codec.NewDec(val)
		d.Uint8()
		dir := cluster.Ino(d.Uvarint())
		successor, _ := v.Lookup(dir, d.String(len(val)))
		if successor.Ino == ino {
			successor.Ino = 0
		}
		text += fmt.Sprintf("inode %d has gone to directory %d, and has the successor %d\n", ino, dir, successor.Ino)
	}
	return text
}

// oldVersionCommands drops those traces, and shares the old versions of all but the directory 15.
func oldVersionCommands() [][]byte {
	l := &goldenLog{commands: traceCommands(), lastIno: 16}
	l.seq = uint64(len(l.commands) - len(volumeCommandsV2()))
	l.add(volume.BeginTraces{Drop: true})
	l.add(volume.SetClass{Ino: 1, Class: cluster.Class{Copies: 3, OldVersions: cluster.SharedVersions}})
	l.add(volume.SetClass{Ino: 15, Class: cluster.Class{OldVersions: cluster.PrivateVersions}, Only: volume.FieldOldVersions})
	l.create(1, "new", cluster.TypeDirectory)
	l.add(volume.Rename{FromDir: 15, FromName: "moved", ToDir: 1, ToName: "back"})
	return l.commands
}

func describeOldVersions(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	text := fmt.Sprintf("%straces: %v\n", describeVolumeV2(m), v.HasTraces())
	for _, ino := range []cluster.Ino{1, 15, 17} {
		a, _ := v.Inode(ino)
		text += fmt.Sprintf("directory %d: old_versions=%v\n", ino, a.Class.OldVersions)
	}
	return text
}
