package backend

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
)

func TestExportsThatNeedPrivilegedPorts(t *testing.T) {
	const outer, moving, other = 1, 2, 3
	root := func(id cluster.VolumeID) exports.Dir { return exports.Dir{Volume: id, Ino: cluster.RootIno, Gen: 1} }
	junctions := exports.NewJunctions(1, []exports.Junction{
		{Parent: outer, Target: moving, Path: "/j", Dirs: []exports.Dir{{Volume: outer, Ino: 5}}, Active: true},
	})
	for _, c := range []struct {
		path string
		dir  exports.Dir
		rule string
		want bool
	}{
		{"/moving", root(moving), "*(rw)", true},
		{"/moving/d", exports.Dir{Volume: moving, Ino: 7}, "*(sec=krb5:sys)", true},
		{"/outer", root(outer), "*(rw)", true},
		{"/", exports.Root, "*(rw)", true},
		{"/moving", root(moving), "*(rw,insecure)", false},
		{"/moving", root(moving), "*(sec=krb5p)", false},
		{"/outer/beside", exports.Dir{Volume: outer, Ino: 6}, "*(rw)", false},
		{"/other", root(other), "*(rw)", false},
	} {
		rule, err := exports.ParseRule(c.rule)
		if err != nil {
			t.Fatal(err)
		}
		table := &exports.Table{Exports: []exports.Export{{Path: c.path, Dir: c.dir, Rules: []exports.Rule{rule}}}, Junctions: junctions}
		if got := needingPrivilegedPorts(table, moving); slices.Contains(got, c.path) != c.want {
			t.Errorf("with the export %s %s, got %q", c.path, c.rule, got)
		}
	}
}
