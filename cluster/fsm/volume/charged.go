package volume

import (
	"cmp"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A chargeFunc is View.ChargedInode for the body of one kind of command.
type chargeFunc func(v View, body []byte) cluster.Ino

// ChargedInode returns the inode whose quotas a command is charged to, or 0 if no quota can refuse
// it. For a command that fills a tree, that is the tree's root. The result serves to name a quota
// in a report: the handlers enforce quotas without it.
func (v View) ChargedInode(b fsm.Body) cluster.Ino {
	column := commands[b.Kind()].charged
	if column == nil { // the engine's commands have no row
		return 0
	}
	return column(v, b.AppendTo(nil))
}

func uncharged(View, []byte) cluster.Ino  { return 0 }
func rootCharge(View, []byte) cluster.Ino { return cluster.RootIno }

func createCharge(_ View, b []byte) cluster.Ino       { return decodeBody[Create](b).Dir }
func linkCharge(_ View, b []byte) cluster.Ino         { return decodeBody[Link](b).Dir }
func renameCharge(_ View, b []byte) cluster.Ino       { return decodeBody[Rename](b).ToDir }
func setAttrCharge(_ View, b []byte) cluster.Ino      { return decodeBody[SetAttr](b).Ino }
func xattrCharge(_ View, b []byte) cluster.Ino        { return decodeBody[SetXattr](b).Ino }
func commitCharge(_ View, b []byte) cluster.Ino       { return decodeBody[CommitExtents](b).Ino }
func punchCharge(_ View, b []byte) cluster.Ino        { return decodeBody[Punch](b).Ino }
func cloneCharge(_ View, b []byte) cluster.Ino        { return decodeBody[Clone](b).Dst }
func importCharge(_ View, b []byte) cluster.Ino       { return decodeBody[ImportObjects](b).Root }
func migrateCharge(_ View, b []byte) cluster.Ino      { return decodeBody[Migrate](b).Dir }
func beginRestoreCharge(_ View, b []byte) cluster.Ino { return decodeBody[BeginRestore](b).Dir }

func restoreCharge(v View, body []byte) cluster.Ino {
	r, _ := v.Restore(decodeBody[AdvanceRestore](body).ID)
	return r.Dir
}

func extractCharge(_ View, body []byte) cluster.Ino {
	c := decodeBody[Extract](body)
	return cmp.Or(c.Dir, c.Update.Ino)
}

func extractFilesCharge(_ View, body []byte) cluster.Ino {
	if dirs := decodeBody[ExtractFiles](body).Dirs; len(dirs) > 0 {
		return dirs[0]
	}
	return 0
}

// charge is the charged inode of the inner command.
func (unwrap innerCommand) charge(v View, body []byte) cluster.Ino {
	inner := unwrap(body)
	if inner == nil {
		return 0
	}
	return v.ChargedInode(inner)
}
