package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/migrate", volume.New, migrateCommands, describeMigration})
	goldenStates = append(goldenStates, goldenState{"v7/migrate-move", volume.New, migrateMoveCommands, describeMigrationMove})
}

// migrateCommands runs each action of a migration, and forgets one of two notes.
func migrateCommands() [][]byte {
	const file, partial, removed = cluster.RootIno + 1, cluster.RootIno + 2, cluster.RootIno + 3
	l := &goldenLog{commands: volumeCommands()[:3]}
	job := volume.Job{Type: "migrate", Name: "1", Spec: []byte("{}")}
	job.ID = l.add(volume.PutJob{Job: job})
	attr := cluster.Attr{Gen: 5, Type: cluster.TypeRegular, Mode: 0o640, UID: 7, Size: 300, Mtime: 9}
	data := []volume.NewExtent{{Off: 200, Len: 1, Bytes: []byte("x")}}
	source := volume.SourceMark{ID: 11, Stamp: 12, State: volume.SettledCopy}
	l.add(volume.Migrate{Fence: job.SpecFence(), Dir: cluster.RootIno, Steps: []volume.MigrationStep{
		{Action: volume.MigrateCreate, Name: "file", Shared: true, Attr: attr, Source: source, Extents: data},
		{Action: volume.MigrateCreate, Name: "partial", Attr: attr, Source: volume.SourceMark{ID: 13, State: volume.PartialCopy}},
		{Action: volume.MigrateCreate, Name: "removed", Attr: cluster.Attr{Gen: 6, Type: cluster.TypeSymlink, Mode: 0o777}, Target: "file", Source: source},
		{Action: volume.MigrateLink, Name: "link", Ino: file},
		{Action: volume.MigrateUpdate, Ino: file, Attr: attr, Source: source, Xattrs: []volume.Xattr{{Name: "color", Value: "red"}}},
		{Action: volume.MigrateWrite, Ino: partial, Extents: data},
		{Action: volume.MigrateRemove, Name: "removed", Old: removed},
	}, Notes: []volume.JobNote{{Kind: 'a', Key: "kept", Value: "1"}, {Kind: 'b', Key: "forgotten"}}})
	l.add(volume.ForgetNotes{Fence: job.SpecFence(), Notes: 'b'})
	return l.commands
}

func describeMigration(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	job := v.Jobs("migrate")[0].ID
	n := v.Migrated(v.LinkedCopy(job, 11))
	return describeVolume(m) + fmt.Sprintf("inode %d is a copy of %+v, intact: %v\nnotes %v %v\nhash %x\n",
		n.Ino, n.Source, n.Intact, v.JobNotes(job, 'a', "", 9), v.JobNotes(job, 'b', "", 9), fsm.StateHash(m.Reader()))
}

// migrateMoveCommands copies two directories, and moves one into the other.
func migrateMoveCommands() [][]byte {
	const outer, moved = cluster.RootIno + 1, cluster.RootIno + 2
	l := &goldenLog{commands: volumeCommands()[:3]}
	job := volume.Job{Type: "migrate", Name: "1", Spec: []byte("{}")}
	job.ID = l.add(volume.PutJob{Job: job})
	attr := cluster.Attr{Gen: 5, Type: cluster.TypeDirectory, Mode: 0o750}
	l.add(volume.Migrate{Fence: job.SpecFence(), Dir: cluster.RootIno, Steps: []volume.MigrationStep{
		{Action: volume.MigrateCreate, Name: "outer", Attr: attr, Source: volume.SourceMark{ID: 11, Stamp: 3, State: volume.SettledCopy}},
		{Action: volume.MigrateCreate, Name: "old", Attr: attr, Source: volume.SourceMark{ID: 12, Stamp: 5, State: volume.SettledCopy}},
	}})
	l.add(volume.Migrate{Fence: job.SpecFence(), Dir: outer, Steps: []volume.MigrationStep{
		{Action: volume.MigrateMove, Name: "new", Ino: moved, From: "old", Source: volume.SourceMark{ID: 12, Stamp: 7, State: volume.SettledCopy}},
	}, Notes: []volume.JobNote{{Kind: 'w', Key: "12", Value: "3 new"}}})
	return l.commands
}

func describeMigrationMove(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	n := v.Migrated(v.DirAt("/outer/new"))
	return describeVolume(m) + fmt.Sprintf("inode %d is a copy of %+v, intact: %v\nhash %x\n", n.Ino, n.Source, n.Intact, fsm.StateHash(m.Reader()))
}
