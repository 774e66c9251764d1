package nfs3

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const maxHandle = 64 // NFS3_FHSIZE

// Values of time_how.
const (
	serverTime = 1
	clientTime = 2
)

// A stability is a value of stable_how. Every WRITE is stored with fileSync, whatever it asks for.
type stability uint32

const (
	unstable stability = 0
	fileSync stability = 2
)

var errEnum = errors.New("nfs3: undefined enum value")

// args holds the arguments of any procedure. Its slices alias the call.
type args struct {
	start int // offset in the call

	handle, handle2 []byte
	name, name2     string

	offset   uint64 // or a cookie
	count    uint32 // or the mask of ACCESS, GETACL or SETACL
	dirCount uint32
	stable   stability
	data     []byte

	set     vfs.SetAttr
	guarded bool
	ctime   vfs.Time
	create  vfs.CreateArgs // without Attr, which is set
	acl     acl.POSIX

	invalid status // the arguments are well-formed, but cannot be executed
}

// decode reads the arguments of a procedure. An error means GARBAGE_ARGS.
func (a *args) decode(proc uint32, d *xdr.Decoder) error {
	a.start = d.Offset()
	a.handle = d.Opaque(maxHandle)
	switch proc {
	case procSetattr:
		a.decodeAttrs(d)
		if a.guarded = d.Bool(); a.guarded {
			a.ctime = a.decodeTime(d)
		}
	case procLookup, procRemove, procRmdir:
		a.name = a.decodeName(d)
	case procAccess:
		a.count = d.Uint32()
	case procRead, procCommit:
		a.offset, a.count = d.Uint64(), d.Uint32()
	case procWrite:
		a.offset, a.count = d.Uint64(), d.Uint32()
		a.stable = stability(decodeEnum(d, uint32(fileSync)))
		if a.data = d.Opaque(d.Remaining()); uint32(len(a.data)) != a.count {
			a.invalid = errInval
		}
	case procCreate, procMkdir, procSymlink, procMknod:
		a.name = a.decodeName(d)
		a.decodeCreate(proc, d)
	case procRename:
		a.name = a.decodeName(d)
		fallthrough
	case procLink:
		a.handle2 = d.Opaque(maxHandle)
		a.name2 = a.decodeName(d)
	case procReaddir, procReaddirplus:
		a.offset = d.Uint64()
		d.Uint64() // the cookie verifier: cookies never expire
		if proc == procReaddirplus {
			a.dirCount = d.Uint32()
		}
		a.count = d.Uint32()
	case procGetACL, procSetACL:
		a.decodeACL(proc, d)
	}
	return d.Err()
}

func (a *args) decodeCreate(proc uint32, d *xdr.Decoder) {
	c := &a.create
	c.How = vfs.Guarded
	switch proc {
	case procCreate:
		c.Type = cluster.TypeRegular
		if c.How = vfs.CreateHow(decodeEnum(d, uint32(vfs.Exclusive))); c.How == vfs.Exclusive {
			c.Verifier = d.Uint64()
		} else {
			a.decodeAttrs(d)
		}
	case procMkdir:
		c.Type = cluster.TypeDirectory
		a.decodeAttrs(d)
	case procSymlink:
		c.Type = cluster.TypeSymlink
		a.decodeAttrs(d)
		c.Target = a.decodeString(d, cluster.MaxSymlink)
	case procMknod:
		switch c.Type = fileType(d.Uint32()); c.Type {
		case cluster.TypeBlock, cluster.TypeChar:
			a.decodeAttrs(d)
			c.Major, c.Minor = d.Uint32(), d.Uint32()
		case cluster.TypeSocket, cluster.TypeFIFO:
			a.decodeAttrs(d)
		default:
			a.invalid = errBadtype
		}
	}
}

// decodeAttrs reads a sattr3.
func (a *args) decodeAttrs(d *xdr.Decoder) {
	s := &a.set
	if d.Bool() {
		s.Mask, s.Mode = s.Mask|cluster.SetMode, d.Uint32()&cluster.ModeMask
	}
	s.UID = a.decodeID(d, cluster.SetUID)
	s.GID = a.decodeID(d, cluster.SetGID)
	if d.Bool() {
		s.Mask, s.Size = s.Mask|cluster.SetSize, d.Uint64()
	}
	s.Atime = a.decodeSetTime(d, cluster.SetAtimeNow, cluster.SetAtime)
	s.Mtime = a.decodeSetTime(d, cluster.SetMtimeNow, cluster.SetMtime)
}

// decodeID reads a set_uid3 or set_gid3. As in chown(2), -1 changes nothing.
func (a *args) decodeID(d *xdr.Decoder, bit vfs.SetMask) uint32 {
	if d.Bool() {
		if id := d.Uint32(); int32(id) != -1 {
			a.set.Mask |= bit
			return id
		}
	}
	return 0
}

func (a *args) decodeSetTime(d *xdr.Decoder, now, given vfs.SetMask) vfs.Time {
	switch decodeEnum(d, clientTime) {
	case serverTime:
		a.set.Mask |= now
	case clientTime:
		a.set.Mask |= given
		return a.decodeTime(d)
	}
	return 0
}

func (a *args) decodeTime(d *xdr.Decoder) vfs.Time {
	seconds, nanos := vfs.Time(d.Uint32()), vfs.Time(d.Uint32())
	if nanos >= second {
		a.invalid = errInval
	}
	return seconds*second + nanos
}

func (a *args) decodeName(d *xdr.Decoder) string {
	name := a.decodeString(d, cluster.MaxName)
	if name == "" && a.invalid == statusOK {
		a.invalid = errAccess // RFC 1813 §3.2
	}
	return name
}

func (a *args) decodeString(d *xdr.Decoder, limit int) string {
	b := d.Opaque(d.Remaining())
	if len(b) > limit {
		a.invalid = errNametoolong
		return ""
	}
	return string(b)
}

func decodeEnum(d *xdr.Decoder, last uint32) uint32 {
	v := d.Uint32()
	if v > last {
		d.Fail(errEnum)
	}
	return v
}
