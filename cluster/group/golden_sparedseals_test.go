package group

import (
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v11/spared-seals", volume.New, sparedSealCommands, describeVolumeV2})
}

// sparedSealCommands purges two files. The one below an unfinished seal stays.
func sparedSealCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	project := l.create(cluster.RootIno, "project", cluster.TypeDirectory)
	work := l.create(project, "work", cluster.TypeDirectory)
	files := []volume.DoomedEntry{
		{Path: "project/work/kept", Ino: l.create(work, "kept", cluster.TypeRegular)},
		{Path: "purged", Ino: l.create(cluster.RootIno, "purged", cluster.TypeRegular)},
	}
	job := volume.Job{JobKey: goldenDeleter}
	job.ID = l.add(volume.PutJob{Job: job})
	l.add(volume.BeginSeal{Dir: project, Path: "/project"})
	l.add(volume.DeleteEntries{
		Fence: job.SpecFence(), Cause: volume.CausePurge, Root: cluster.RootIno, Before: math.MaxInt64, Entries: files, SparesSeals: true,
	})
	return l.commands
}
