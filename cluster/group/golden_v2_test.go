package group

import (
	"fmt"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// The logs of the second golden set continue those of the first, as after an upgrade.

func volumeCommandsV2() [][]byte {
	user := cluster.Cred{UID: 1000, GID: 1000}
	setGID := func(name string) fsm.Body {
		return volume.Create{
			Dir: 1, Name: name, Type: cluster.TypeRegular, Gen: 9, Level2: true,
			Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o2666},
		}
	}
	all := volumeCommands()
	for i, b := range []fsm.Body{
		setGID("written"), setGID("punched"), setGID("cloned"), setGID("truncated"), // inodes 7 to 10
		volume.CommitExtents{Ino: 7, KillPriv: true, KillSetGID: true, Extents: []volume.NewExtent{{Len: 2, Bytes: []byte("v2")}}},
		volume.Punch{Ino: 8, Len: 10, Extend: true, KillPriv: true, KillSetGID: true},
		volume.Clone{Src: 7, Dst: 9, Len: 2, KillPriv: true, KillSetGID: true},
		volume.SetAttr{Cred: user, Ino: 10, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: 1}, Level2: true},
		volume.Create{Dir: 1, Name: "exclusive", Type: cluster.TypeRegular, Gen: 9, How: volume.Exclusive, Verifier: 5, Level2: true},
		volume.SetClass{Ino: 2, Class: cluster.Class{Copies: 3, MinCopies: 3}},
		volume.Create{Dir: 2, Name: "caf\xe9", Type: cluster.TypeRegular, Gen: 9},
		volume.Link{Ino: 7, Dir: 2, Name: "\xe4"},
		volume.Rename{FromDir: 2, FromName: "\xe4", ToDir: 2, ToName: "\xf6"},
		volume.Remove{Dir: 2, Name: "\xf6"},
		volume.SetXattr{Ino: 7, Name: "\xfc", Value: []byte("x")},
		volume.RemoveXattr{Ino: 7, Name: "\xfc"},
		&fsm.Mark{},
	} {
		env := fsm.Envelope{Time: goldenTime + cluster.Time(len(all)), Writer: 1, Lane: 1, Seq: uint64(i + 1), LowWater: 1}
		all = append(all, fsm.AppendCommand(nil, env, b))
	}
	return all
}

func registryCommandsV2() [][]byte {
	all := registryCommands()
	for _, b := range []fsm.Body{
		&registry.RaiseLevel{Level: cluster.Level2},
		&registry.RaiseLevel{Level: cluster.Level1}, // has no effect
		&registry.CreateVolume{Name: "safe", Class: cluster.Class{Copies: 3, MinCopies: 3}, Voters: []cluster.NodeID{"n1"}},
		&fsm.Mark{},
	} {
		all = append(all, fsm.AppendCommand(nil, fsm.Envelope{Time: goldenTime + cluster.Time(len(all))}, b))
	}
	return all
}

// The hash is part of the format: replicas of different releases compare it.
func describeVolumeV2(m *fsm.Machine) string {
	dir, _ := volume.View{Reader: m.Reader()}.Inode(2)
	tree := strings.ReplaceAll(describeVolume(m), "\xe9", `\xe9`)
	return fmt.Sprintf("%s/dir: min_copies %d\nhash %x\n", tree, dir.Class.MinCopies, fsm.StateHash(m.Reader()))
}

func describeRegistryV2(m *fsm.Machine) string {
	r := registry.View{Reader: m.Reader()}
	safe, _ := r.VolumeByName("safe")
	return fmt.Sprintf("%ssafe: min_copies %d\nlevel %d\nhash %x\n", describeRegistry(m), safe.Class.MinCopies, r.Level(), fsm.StateHash(m.Reader()))
}
