package source

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// An Origin tells file systems apart whose roots have the same inode number, as those of ext4 do.
// Each field is zero if the source does not disclose it. It is stored in JSON.
type Origin struct {
	// Created is the creation time of the root.
	Created cluster.Time `json:"created,omitempty"`
	// Handle is a name of the root that outlasts a restart of the source. A new file system can have
	// the same, if the server's configuration fixes the number of the export.
	Handle string `json:"handle,omitempty"`
	// Scheme says what kind of name Handle is. Those of different kinds cannot be compared.
	Scheme string `json:"scheme,omitempty"`
}

// Contradicts reports whether two origins are known to be those of different directories.
func (o Origin) Contradicts(other Origin) bool {
	otherTime := o.Created != 0 && other.Created != 0 && o.Created != other.Created
	return otherTime || o.Scheme == other.Scheme && o.Handle != other.Handle
}

// Proves reports whether two origins, of roots with the same inode number, are known to be those of one directory.
func (o Origin) Proves(other Origin) bool {
	return o.Created != 0 && o.Created == other.Created && !o.Contradicts(other)
}

// localOrigin uses the file system's id only for ext4, which derives it from the UUID. Others derive
// it from the device number, which can change.
func localOrigin(root *unix.Statx_t, fs *unix.Statfs_t) (o Origin) {
	if root.Mask&unix.STATX_BTIME != 0 {
		o.Created = timeOf(root.Btime.Sec, int64(root.Btime.Nsec))
	}
	if fs.Type == unix.EXT4_SUPER_MAGIC {
		o.Scheme, o.Handle = "ext4", fmt.Sprintf("%08x%08x", uint32(fs.Fsid.Val[0]), uint32(fs.Fsid.Val[1]))
	}
	return o
}

func (*nfs3) origin(root *Entry) Origin {
	return Origin{Scheme: "nfs3", Handle: fmt.Sprintf("%x", root.Handle)}
}

// noteOrigin takes what origin needs from the attributes of the root.
func (p *nfs4) noteOrigin(root *client.Attrs) {
	if root.Has(proto.AttrTimeCreate) {
		p.created = timeOf(root.Btime.Unix(), int64(root.Btime.Nanosecond()))
	}
	p.volatile = root.FHExpireType != 0
}

// origin omits a volatile handle (RFC 8881 §4.2.3).
func (p *nfs4) origin(root *Entry) Origin {
	if p.volatile {
		return Origin{Created: p.created}
	}
	return Origin{Created: p.created, Scheme: "nfs" + p.version, Handle: fmt.Sprintf("%x", root.Handle)}
}
