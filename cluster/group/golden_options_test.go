package group

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// goldenOptions uses each option of a command, and leaves only /options/file.
func goldenOptions(l *goldenLog) {
	dir := l.create(cluster.RootIno, "options", cluster.TypeDirectory)
	l.create(dir, "dir", cluster.TypeDirectory)
	file := l.create(dir, "file", cluster.TypeRegular)
	ctime := goldenTime + cluster.Time(len(l.commands))
	l.add(volume.CommitExtents{Ino: file, Extents: []volume.NewExtent{{Len: 1, Bytes: []byte("x")}}, ReportBefore: true})
	l.add(volume.SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o640}, ReportBefore: true, CheckCtime: true, Ctime: ctime})
	l.create(dir, "fifo", cluster.TypeFIFO)
	l.add(volume.Remove{Dir: dir, Name: "dir", OnlyDirectory: true})
	l.add(volume.Remove{Dir: dir, Name: "fifo", NoDirectory: true})
}
