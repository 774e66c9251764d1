package group

import (
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v11/free-bins", volume.New, freeBinCommands, describeVolumeV2})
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
