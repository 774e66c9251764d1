package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v5/import", volume.New, importCommands, describeImport})
	goldenStates = append(goldenStates, goldenState{"v12/import-deletions", volume.New, importDeletionCommands, describeImport})
}

const goldenImportRoot cluster.Ino = 13

// importCommands imports a tree and refreshes it.
func importCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: goldenImportRoot - 1}
	job := volume.Job{Type: "import", Name: fmt.Sprint(l.create(1, "imported", cluster.TypeDirectory))}
	job.Version = l.add(volume.PutJob{Job: job})
	c := volume.ImportObjects{Fence: job.Fence(), Root: goldenImportRoot, Number: 1, Remote: 1, Prefix: "p/", Gen: 7}
	c.Objects = []volume.ImportedObject{
		{Path: "changed", ETag: "a", Size: 1}, {Path: "same", ETag: "b-2", Size: 5 << 20, Modified: goldenTime}, {Path: "dir/"}, {Path: "gone/empty", ETag: "c"},
	}
	l.add(c)
	c.Number, c.Objects[0].ETag, c.Objects = 2, "d", c.Objects[:3]
	l.add(c)
	l.add(volume.PruneImport{ImportPass: c.ImportPass, Paths: []string{"gone/empty", "gone", "same"}})
	return l.commands
}

// importDeletionCommands refreshes that tree again, and moves the entries that are gone into a bin.
func importDeletionCommands() [][]byte {
	l := &goldenLog{commands: importCommands()}
	l.seq = uint64(len(l.commands) - len(volumeCommandsV2()))
	job := volume.Job{JobKey: goldenDeleter}
	job.ID = l.add(volume.PutJob{Job: job})
	l.add(volume.DeleteEntries{
		Fence: job.SpecFence(), Cause: volume.CauseImport, Root: goldenImportRoot, Path: "/imported", Batch: 3, Trash: 1000,
		Entries: []volume.DoomedEntry{{Path: "same", Ino: goldenImportRoot + 2}, {Path: "dir", Ino: goldenImportRoot + 3}}, SparesSeals: true, FreesQuota: true,
	})
	return l.commands
}

func describeImport(m *fsm.Machine) string {
	v, pass := volume.View{Reader: m.Reader()}, volume.ImportPass{Root: goldenImportRoot, Number: 2}
	text := describeVolumeV2(m)
	v.ReadDir(pass.Root, 0, func(e *volume.Dirent) bool {
		source, _ := v.ImportedFrom(e.Ino)
		_, listed := pass.Listed(v, e.Ino, e.Name)
		text += fmt.Sprintf("%s: from %v, listed %v\n", e.Name, source, listed)
		return true
	})
	return text
}
