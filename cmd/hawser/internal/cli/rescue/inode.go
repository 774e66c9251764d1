package rescue

import (
	"encoding/binary"
	"encoding/hex"
	"math/bits"
	"os"
	"strings"
	"syscall"
	"time"

	nfsfile "github.com/willscott/go-nfs/file"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/internal/acl"
)

const (
	handleSize = 16
	// refPrefix starts a path element that holds a handle. No file name contains it.
	refPrefix = "\x00"
)

// An inode is an object in a volume, or topDir.
type inode struct {
	volume *offline.Volume
	attr   cluster.Attr
}

// topDir is the directory that lists the volumes. Its link count of 1 means "unknown" to find(1).
var topDir = inode{attr: cluster.Attr{Type: cluster.TypeDirectory, Mode: 0o555, Nlink: 1}}

func isComponent(name string) bool { return name != "" && !strings.ContainsAny(name, "/"+refPrefix) }

func (n inode) volumeID() uint32 {
	if n.volume == nil {
		return 0
	}
	return uint32(n.volume.ID)
}

// handle returns the volume ID, generation and inode number.
func (n inode) handle() []byte {
	h := binary.BigEndian.AppendUint32(nil, n.volumeID())
	h = binary.BigEndian.AppendUint32(h, n.attr.Gen)
	return binary.BigEndian.AppendUint64(h, uint64(n.attr.Ino))
}

func (v *view) byHandle(h []byte) (inode, error) {
	if len(h) != handleSize {
		return inode{}, syscall.ESTALE
	}
	id, gen, ino := binary.BigEndian.Uint32(h), binary.BigEndian.Uint32(h[4:]), binary.BigEndian.Uint64(h[8:])
	if id == 0 {
		return topDir, nil
	}
	for _, vol := range v.volumes {
		if uint32(vol.ID) != id {
			continue
		}
		if a, ok := vol.View.Inode(cluster.Ino(ino)); ok && a.Gen == gen {
			return inode{vol, a}, nil
		}
	}
	return inode{}, syscall.ESTALE
}

// ref returns a path element that resolves to n wherever it appears.
func (n inode) ref() string { return refPrefix + hex.EncodeToString(n.handle()) }

// parent returns a directory's parent, and topDir for anything else.
func (n inode) parent() inode {
	if n.attr.Parent != 0 && n.attr.Ino != cluster.RootIno {
		if a, ok := n.volume.View.Inode(n.attr.Parent); ok {
			return inode{n.volume, a}
		}
	}
	return topDir
}

var typeBits = map[cluster.FileType]os.FileMode{
	cluster.TypeDirectory: os.ModeDir,
	cluster.TypeSymlink:   os.ModeSymlink,
	cluster.TypeBlock:     os.ModeDevice,
	cluster.TypeChar:      os.ModeDevice | os.ModeCharDevice,
	cluster.TypeSocket:    os.ModeSocket,
	cluster.TypeFIFO:      os.ModeNamedPipe,
}

func (n inode) info(name string) os.FileInfo {
	a := &n.attr
	return &fileInfo{
		name: name, size: int64(a.Size), mtime: a.Mtime,
		// go-nfs sends the mode unconverted, so setuid, setgid and sticky keep their Unix values.
		mode: typeBits[a.Type] | os.FileMode(acl.SafeMode(a)),
		sys: nfsfile.FileInfo{
			Nlink: a.Nlink, UID: a.UID, GID: a.GID, Major: a.Major, Minor: a.Minor,
			// go-nfs has one fsid, so the volume goes into the top bits. Otherwise cp and tar
			// would take files of different volumes for hard links.
			Fileid: uint64(a.Ino) | bits.Reverse64(uint64(n.volumeID()-1)),
		},
	}
}

type fileInfo struct {
	name  string
	size  int64
	mtime cluster.Time
	mode  os.FileMode
	sys   nfsfile.FileInfo
}

func (i *fileInfo) Name() string       { return i.name }
func (i *fileInfo) Size() int64        { return i.size }
func (i *fileInfo) Mode() os.FileMode  { return i.mode }
func (i *fileInfo) ModTime() time.Time { return time.Unix(0, int64(i.mtime)) }
func (i *fileInfo) IsDir() bool        { return i.mode.IsDir() }
func (i *fileInfo) Sys() any           { return &i.sys }
