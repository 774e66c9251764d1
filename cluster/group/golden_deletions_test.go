package group

import (
	"fmt"
	"math"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

var goldenDeleter = volume.JobKey{Type: "lifecycle", Name: "/*"}

func init() {
	goldenStates = append(goldenStates, goldenState{"v7/deletions", volume.New, deletionCommands, func(m *fsm.Machine) string {
		v := volume.View{Reader: m.Reader()}
		guard := fmt.Sprintf("%+v", v.DeletionGuard(goldenDeleter))
		guard = strings.Replace(guard, " Covered:0", "", 1) // the description is older than that field
		text := describeVolumeV2(m) + fmt.Sprintf("guard %s, restore time %t\n", guard, v.KeepsRestoreTime(5))
		for _, r := range v.Removals() {
			size, known := v.RemovalSize(r.Ino)
			text += fmt.Sprintf("removal %d of %q, bin %t, due %d, size %+v %t\n", r.Ino, r.Path, v.IsBin(&r), r.Due, size, known)
		}
		page, _ := v.Deletions(volume.CausePurge, 0, 10)
		for _, d := range page {
			text += fmt.Sprintf("deleted %+v\n", d)
		}
		return text
	}})
}

// deletionCommands leaves a purged file, one in a bin, a restored one, a measured removal, and a job that is paused and held.
func deletionCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	dir := l.create(cluster.RootIno, "scratch", cluster.TypeDirectory)
	var files []volume.DoomedEntry
	for _, name := range []string{"purged", "binned", "restored"} {
		files = append(files, volume.DoomedEntry{Path: "scratch/" + name, Ino: l.create(dir, name, cluster.TypeRegular)})
	}
	removed := l.create(cluster.RootIno, "removed", cluster.TypeRegular)
	job := volume.Job{JobKey: goldenDeleter}
	job.ID = l.add(volume.PutJob{Job: job})
	c := volume.DeleteEntries{Fence: job.SpecFence(), Cause: volume.CausePurge, Title: "/*", Reason: "unused", Root: cluster.RootIno, Entries: files[:1]}
	c.Version, c.Before = job.ID, math.MaxInt64
	l.add(c)
	c.Trash, c.Batch, c.Entries = 1<<60, 3, files[1:]
	l.add(c)
	bin := removed + 2 // after the trash
	l.add(volume.RestoreEntries{Bin: bin, From: bin + 1, To: dir, Entries: []volume.RestoredEntry{{Name: "restored", As: "back"}}})
	l.add(volume.RemoveTree{Dir: cluster.RootIno, Name: "removed", Ino: removed, Path: "/removed", Due: math.MaxInt64})
	l.add(volume.SizeRemoval{Ino: removed, Size: volume.Usage{Inodes: 1}})
	l.add(volume.ChangeGuard{JobKey: goldenDeleter, Change: volume.GuardHold, Title: "/*", Share: volume.DeletionShare{Doomed: 200, Total: 300}})
	l.add(volume.ChangeGuard{JobKey: goldenDeleter, Change: volume.GuardPause})
	l.add(volume.KeepRestoreTimes{Times: []cluster.Time{5}})
	return l.commands
}
