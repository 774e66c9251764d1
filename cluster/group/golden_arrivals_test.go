package group

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v9/arrivals", volume.New, arrivalCommands, describeArrivals})
}

// arrivalCommands gives two directories an arrival, and converts and deletes a third as a large unit.
func arrivalCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	dir := l.create(1, "run", cluster.TypeDirectory)
	l.create(1, "moved", cluster.TypeDirectory)
	l.add(volume.Rename{FromDir: 1, FromName: "moved", ToDir: dir, ToName: "moved", Dated: true})
	l.add(volume.RestartAges{Inos: []cluster.Ino{dir}})
	large := l.create(dir, "large", cluster.TypeDirectory)
	key := volume.JobKey{Type: "lifecycle", Name: "/run/*"}
	l.add(volume.PutJob{Job: volume.Job{JobKey: key}})

	m, err := fsm.Open(fsm.Options{Dir: "state", FS: vfs.NewMem(), Core: volume.New()})
	if err != nil {
		panic(err)
	}
	defer m.Close()
	for i, c := range l.commands {
		m.Apply([]cluster.Entry{{Index: uint64(i + 2), Term: 1, Command: c}})
	}
	v := volume.View{Reader: m.Reader()}
	job, _ := v.Job(key)
	a, _ := v.Inode(large)
	target := volume.UnitTarget{Fence: job.Fence(), Dir: dir, Name: "large", Ino: large, Mtime: a.Mtime}
	l.add(volume.ConvertUnit{UnitTarget: target, Path: "/main/run/large", Class: cluster.Class{Copies: 2}, Large: true})
	l.add(volume.DetachUnit{UnitTarget: target, Path: "/run", Large: true})
	l.add(volume.DeleteEntries{
		Fence: job.SpecFence(), Cause: volume.CauseLifecycle, Root: dir, Path: "/run",
		Entries: []volume.DoomedEntry{{Path: "large", Ino: large, Dir: dir}}, UnitSize: volume.Usage{Inodes: 40_000, Bytes: 1},
	})
	return l.commands
}

func describeArrivals(m *fsm.Machine) string {
	text := describeLifecycle(m)
	v := volume.View{Reader: m.Reader()}
	for _, dir := range []string{"/run", "/run/moved"} {
		at, _ := v.Arrival(v.DirAt(dir))
		text += fmt.Sprintf("%s arrived at %d\n", dir, int64(at))
	}
	return text
}
