package group

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/visible-mode", volume.New, visibleModeCommands, describeVolumeV2})
}

// visibleModeCommands ends with a chmod whose group bits apply to a named entry alone.
func visibleModeCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	file := l.create(1, "shared", cluster.TypeRegular)
	team := acl.New(acl.Entry{Who: acl.Group, ID: 300, Rights: acl.Read | acl.Write | acl.Append}, acl.Entry{Who: acl.OwningGroup, Rights: acl.Read})
	l.add(volume.SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: team}})
	l.add(volume.SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o760}, VisibleMode: true})
	return l.commands
}
