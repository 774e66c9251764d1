package group

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v5/lifecycle", volume.New, lifecycleCommands, describeLifecycle})
}

// lifecycleCommands deletes one unit, leaves one detached, and reattaches and converts a third.
func lifecycleCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	dir := l.create(1, "run", cluster.TypeDirectory)
	l.create(l.create(dir, "deleted", cluster.TypeDirectory), "model", cluster.TypeRegular)
	l.create(l.create(dir, "detached", cluster.TypeDirectory), "model", cluster.TypeRegular)
	l.create(dir, "kept", cluster.TypeRegular)
	job := volume.Job{Type: "lifecycle", Name: "/run/*"}
	job.Version = l.add(volume.PutJob{Job: job})

	m, err := fsm.Open(fsm.Options{Dir: "state", FS: vfs.NewMem(), Core: volume.New()})
	if err != nil {
		panic(err)
	}
	defer m.Close()
	for i, c := range l.commands {
		m.Apply([]cluster.Entry{{Index: uint64(i + 2), Term: 1, Command: c}})
	}
	v := volume.View{Reader: m.Reader()}
	target := func(name string) volume.UnitTarget {
		e, _ := v.Lookup(dir, name)
		a, _ := v.Inode(e.Ino)
		return volume.UnitTarget{Fence: job.Fence(), Dir: dir, Name: name, Ino: e.Ino, Mtime: a.Mtime, Digest: v.Unit(e.Ino, nil).Digest}
	}
	deleted, kept := target("deleted"), target("kept")
	l.add(volume.DetachUnit{UnitTarget: deleted, Path: "/run", Successors: []volume.UnitRef{kept.UnitRef}})
	l.add(volume.ReclaimUnit{UnitTarget: deleted, Written: v.Unit(deleted.Ino, nil).Written})
	l.add(volume.DetachUnit{UnitTarget: target("detached"), Path: "/run"})
	l.add(volume.DetachUnit{UnitTarget: kept, Path: "/run"})
	l.add(volume.ReattachUnit{UnitTarget: kept})
	l.add(volume.ConvertUnit{UnitTarget: kept, Path: "/main/run/kept", Class: cluster.Class{Copies: 2, Remote: 1}})
	return l.commands
}

func describeLifecycle(m *fsm.Machine) string {
	text := describeVolumeV2(m)
	for _, c := range (volume.View{Reader: m.Reader()}).Conversions() {
		text += fmt.Sprintf("converting %s to %d copies, remote %d\n", c.Path, c.Copies, c.Remote)
	}
	return text
}
