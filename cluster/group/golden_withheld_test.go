package group

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v9/withheld", volume.New, withheldCommands, describeVolumeV2})
}

// withheldCommands makes two exclusive creates below an NFSv4 ACL that admits only the owner. That ACL limits only the second one's mode.
func withheldCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	dir := l.create(1, "private", cluster.TypeDirectory)
	private := acl.New(acl.Entry{Flags: acl.FileInherit, Who: acl.Owner, Rights: acl.AllRights})
	l.add(volume.SetAttr{Ino: dir, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: private}})
	for _, name := range []string{"unlimited", "limited"} {
		l.add(volume.Create{Dir: dir, Name: name, Type: cluster.TypeRegular, How: volume.Exclusive, Gen: 9, Withholds: name == "limited"})
		l.lastIno++
		l.add(volume.SetAttr{Ino: l.lastIno, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o644}, VisibleMode: true})
	}
	return l.commands
}
