package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/seal-refresh", volume.New, sealRefreshCommands, func(m *fsm.Machine) string {
		text := describeVolumeV2(m)
		for _, s := range (volume.View{Reader: m.Reader()}).Seals() {
			text += fmt.Sprintf("seal %d of %s: state %d, reopening %t, replaces %d\n", s.ID, s.Path, s.State, s.Reopening, s.Replaces)
		}
		return text
	}})
}

// sealRefreshCommands leaves one seal reopening, and one refreshed while its successor walks the tree.
func sealRefreshCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	job := volume.Job{Type: "import", Name: "2"}
	job.Version = l.add(volume.PutJob{Job: job})
	reopen := func(name string) (cluster.Ino, uint64) {
		dir := l.create(cluster.RootIno, name, cluster.TypeDirectory)
		id := l.add(volume.BeginSeal{Dir: dir, Path: name})
		l.add(volume.AdvanceSeal{ID: id})
		l.add(volume.ConfirmSeal{ID: id, State: volume.SealFlushing})
		l.add(volume.AdvanceSeal{ID: id})
		l.add(volume.ReopenSeal{Fence: job.Fence(), ID: id})
		return dir, id
	}
	reopen("reopening")
	dir, id := reopen("refreshed")
	l.add(volume.ConfirmSeal{ID: id, State: volume.Unsealing})
	l.add(volume.FinishUnseal{ID: id})
	l.add(volume.ImportObjects{
		Fence: job.Fence(), Root: dir, Number: 2, Remote: 1, Gen: 1,
		Objects: []volume.ImportedObject{{Path: "d/new", ETag: "e", Size: 1}},
	})
	l.add(volume.BeginSeal{Dir: dir, Path: "refreshed"})
	return l.commands
}
