package group

import (
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v11/free-bins", volume.New, freeBinCommands, describeVolumeV2})
	goldenStates = append(goldenStates, goldenState{"v11/replaced", volume.New, replacedFileCommands, describeVolumeV2})
}

// freeBinCommands purges a file into a bin, where its quota no longer counts it.
func freeBinCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	scratch := l.create(cluster.RootIno, "scratch", cluster.TypeDirectory)
	l.add(volume.SetQuota{Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(scratch)}, Limits: volume.Limits{Hard: volume.Usage{Inodes: 9}}})
	files := []volume.DoomedEntry{{Path: "purged", Ino: l.create(scratch, "purged", cluster.TypeRegular)}}
	job := volume.Job{JobKey: goldenDeleter}
	job.ID = l.add(volume.PutJob{Job: job})
	l.add(volume.DeleteEntries{
		Fence: job.SpecFence(), Cause: volume.CausePurge, Root: scratch, Path: "/scratch", Before: math.MaxInt64, Entries: files,
		Trash: 1000, SparesSeals: true, FreesQuota: true,
	})
	return l.commands
}

// replacedFileCommands lets a migration replace a file, which goes into a bin.
func replacedFileCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	step := volume.MigrationStep{
		Name: "replaced", Old: l.create(cluster.RootIno, "replaced", cluster.TypeRegular),
		Attr: cluster.Attr{Type: cluster.TypeRegular, Gen: 1}, Source: volume.SourceMark{State: volume.SettledCopy},
	}
	job := volume.Job{JobKey: goldenDeleter}
	job.ID = l.add(volume.PutJob{Job: job})
	l.add(volume.Migrate{
		Fence: job.SpecFence(), Dir: cluster.RootIno, Overwrite: true, Steps: []volume.MigrationStep{step},
		Replaced: volume.ReplacedFiles{Trash: 1000, Batch: 1, Root: cluster.RootIno, DirPath: "."},
	})
	return l.commands
}
