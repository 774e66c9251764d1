package client

import (
	"fmt"
	"math/bits"
	"time"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// StatAttrs are the attributes that stat(2) shows.
var StatAttrs = []int{
	proto.AttrType, proto.AttrChange, proto.AttrSize, proto.AttrFsid, proto.AttrFileid,
	proto.AttrMode, proto.AttrNumlinks, proto.AttrOwner, proto.AttrOwnerGroup, proto.AttrRawdev,
	proto.AttrSpaceUsed, proto.AttrTimeAccess, proto.AttrTimeMetadata, proto.AttrTimeModify,
	proto.AttrMountedOnFileid,
}

// Attrs holds the attributes that a server returned. The others are zero; use Has to distinguish
// them.
type Attrs struct {
	mask [3]uint32

	Type            uint32
	Change          uint64
	Size            uint64
	FSIDMajor       uint64
	FSIDMinor       uint64
	Fileid          uint64
	MountedOnFileid uint64
	Mode            uint32
	Numlinks        uint32
	Owner           string
	OwnerGroup      string
	RawMajor        uint32
	RawMinor        uint32
	SpaceUsed       uint64
	Atime           time.Time
	Mtime           time.Time
	Ctime           time.Time
	Btime           time.Time
	Handle          FH
	FHExpireType    uint32 // 0 if handles are persistent
	LeaseTime       time.Duration
	MaxRead         uint64
	MaxWrite        uint64
	MaxFileSize     uint64
	MaxName         uint32
	MaxLink         uint32
	Supported       []int
	FilesAvail      uint64
	FilesFree       uint64
	FilesTotal      uint64
	SpaceAvail      uint64
	SpaceFree       uint64
	SpaceTotal      uint64
	XattrSupport    bool
	CloneBlksize    uint32
	ChangeAttrType  uint32
	RdattrError     proto.Status
	FSLocations     *FSLocations
	ACL             []byte // in XDR, as Linux shows it in system.nfs4_acl
	ACLSupport      uint32
	NamedAttr       bool // the object has named attributes
}

// Has reports whether the server returned the attribute.
func (a *Attrs) Has(attr int) bool {
	return attr/32 < len(a.mask) && a.mask[attr/32]&(1<<(attr%32)) != 0
}

// getTime decodes an nfstime4.
func getTime(d *xdr.Decoder) time.Time {
	s := d.Int64()
	return time.Unix(s, int64(d.Uint32()))
}

// decode decodes attribute n. It returns false if n, and therefore its length, is unknown.
func (a *Attrs) decode(d *xdr.Decoder, n int) bool {
	switch n {
	case proto.AttrSupportedAttrs:
		a.Supported = GetBitmap(d)
	case proto.AttrType:
		a.Type = d.Uint32()
	case proto.AttrACL:
		a.ACL = getACL(d)
	case proto.AttrAclsupport:
		a.ACLSupport = d.Uint32()
	case proto.AttrFHExpireType:
		a.FHExpireType = d.Uint32()
	case proto.AttrLayoutBlksize:
		d.Uint32()
	case proto.AttrChange:
		a.Change = d.Uint64()
	case proto.AttrSize:
		a.Size = d.Uint64()
	case proto.AttrLinkSupport, proto.AttrSymlinkSupport, proto.AttrUniqueHandles,
		proto.AttrCansettime, proto.AttrCaseInsensitive, proto.AttrCasePreserving, proto.AttrChownRestricted,
		proto.AttrHomogeneous, proto.AttrNoTrunc:
		d.Bool()
	case proto.AttrNamedAttr:
		a.NamedAttr = d.Bool()
	case proto.AttrFsid:
		a.FSIDMajor, a.FSIDMinor = d.Uint64(), d.Uint64()
	case proto.AttrLeaseTime:
		a.LeaseTime = time.Duration(d.Uint32()) * time.Second
	case proto.AttrRdattrError:
		a.RdattrError = proto.Status(d.Uint32())
	case proto.AttrFilehandle:
		a.Handle = getFH(d)
	case proto.AttrFileid:
		a.Fileid = d.Uint64()
	case proto.AttrFilesAvail:
		a.FilesAvail = d.Uint64()
	case proto.AttrFilesFree:
		a.FilesFree = d.Uint64()
	case proto.AttrFilesTotal:
		a.FilesTotal = d.Uint64()
	case proto.AttrFSLocations:
		a.FSLocations = getLocations(d)
	case proto.AttrMaxfilesize:
		a.MaxFileSize = d.Uint64()
	case proto.AttrMaxlink:
		a.MaxLink = d.Uint32()
	case proto.AttrMaxname:
		a.MaxName = d.Uint32()
	case proto.AttrMaxread:
		a.MaxRead = d.Uint64()
	case proto.AttrMaxwrite:
		a.MaxWrite = d.Uint64()
	case proto.AttrMode:
		a.Mode = d.Uint32()
	case proto.AttrNumlinks:
		a.Numlinks = d.Uint32()
	case proto.AttrOwner:
		a.Owner = d.String(proto.OpaqueLimit)
	case proto.AttrOwnerGroup:
		a.OwnerGroup = d.String(proto.OpaqueLimit)
	case proto.AttrRawdev:
		a.RawMajor, a.RawMinor = d.Uint32(), d.Uint32()
	case proto.AttrSpaceAvail:
		a.SpaceAvail = d.Uint64()
	case proto.AttrSpaceFree:
		a.SpaceFree = d.Uint64()
	case proto.AttrSpaceTotal:
		a.SpaceTotal = d.Uint64()
	case proto.AttrSpaceUsed:
		a.SpaceUsed = d.Uint64()
	case proto.AttrTimeAccess:
		a.Atime = getTime(d)
	case proto.AttrTimeCreate:
		a.Btime = getTime(d)
	case proto.AttrTimeDelta:
		getTime(d)
	case proto.AttrTimeMetadata:
		a.Ctime = getTime(d)
	case proto.AttrTimeModify:
		a.Mtime = getTime(d)
	case proto.AttrMountedOnFileid:
		a.MountedOnFileid = d.Uint64()
	case proto.AttrFSLayoutTypes:
		d.Skip(4 * d.Count(64, 4))
	case proto.AttrSuppattrExclcreat:
		GetBitmap(d)
	case proto.AttrCloneBlksize:
		a.CloneBlksize = d.Uint32()
	case proto.AttrChangeAttrType:
		a.ChangeAttrType = d.Uint32()
	case proto.AttrXattrSupport:
		a.XattrSupport = d.Bool()
	default:
		return false
	}
	return true
}

// getAttrs decodes an fattr4.
func getAttrs(d *xdr.Decoder, a *Attrs) error {
	*a = Attrs{}
	for i := range d.Count(len(a.mask), 4) {
		a.mask[i] = d.Uint32()
	}
	size := d.Length(1 << 20)
	start := d.Offset()
	for i, w := range a.mask {
		for ; w != 0; w &= w - 1 {
			n := i*32 + bits.TrailingZeros32(w)
			if !a.decode(d, n) {
				return fmt.Errorf("nfs: server returned unrequested attribute %d (%s)", n, proto.AttrName(n))
			}
		}
	}
	if d.Err() == nil && d.Offset()-start != size {
		return fmt.Errorf("nfs: malformed attributes: decoded %d bytes, declared length is %d", d.Offset()-start, size)
	}
	return d.Err()
}

// getACL returns a copy of an encoded array of nfsace4.
func getACL(d *xdr.Decoder) []byte {
	start := d.Offset()
	for range d.Count(1<<16, 16) {
		d.Skip(3 * 4) // the type, flags and rights
		d.Opaque(proto.OpaqueLimit)
	}
	if d.Err() != nil {
		return nil
	}
	return append([]byte(nil), d.Between(start, d.Offset())...)
}

func getFH(d *xdr.Decoder) FH { return append(FH(nil), d.Opaque(proto.FHSize)...) }

// putBitmap appends a bitmap4.
func putBitmap(e *xdr.Encoder, attrs []int) {
	var words [3]uint32
	n := 0
	for _, a := range attrs {
		words[a/32] |= 1 << (a % 32)
		n = max(n, a/32+1)
	}
	e.Uint32(uint32(n))
	for _, w := range words[:n] {
		e.Uint32(w)
	}
}

// GetBitmap decodes a bitmap4.
func GetBitmap(d *xdr.Decoder) (attrs []int) {
	for i := range d.Count(3, 4) {
		w := d.Uint32()
		for b := range 32 {
			if w&(1<<b) != 0 {
				attrs = append(attrs, i*32+b)
			}
		}
	}
	return attrs
}

// A SetAttr holds the attributes to set. Nil fields stay unchanged, and a zero time selects the
// server's time.
type SetAttr struct {
	Size       *uint64
	Mode       *uint32
	Umask      *uint32 // with Mode: MODE_UMASK instead of MODE
	Owner      *string
	OwnerGroup *string
	Atime      *time.Time
	Mtime      *time.Time
}

// append appends an fattr4.
func (s *SetAttr) append(e *xdr.Encoder) {
	if s == nil {
		s = &SetAttr{}
	}
	var attrs []int
	has := func(ok bool, attr int) {
		if ok {
			attrs = append(attrs, attr)
		}
	}
	has(s.Size != nil, proto.AttrSize)
	has(s.Mode != nil && s.Umask == nil, proto.AttrMode)
	has(s.Owner != nil, proto.AttrOwner)
	has(s.OwnerGroup != nil, proto.AttrOwnerGroup)
	has(s.Atime != nil, proto.AttrTimeAccessSet)
	has(s.Mtime != nil, proto.AttrTimeModifySet)
	has(s.Mode != nil && s.Umask != nil, proto.AttrModeUmask)
	putBitmap(e, attrs)
	m := e.Reserve32()
	putTime := func(t time.Time) {
		if t.IsZero() {
			e.Uint32(proto.SetToServerTime)
			return
		}
		e.Uint32(proto.SetToClientTime)
		e.Int64(t.Unix())
		e.Uint32(uint32(t.Nanosecond()))
	}
	for _, a := range attrs {
		switch a {
		case proto.AttrSize:
			e.Uint64(*s.Size)
		case proto.AttrMode:
			e.Uint32(*s.Mode)
		case proto.AttrOwner:
			e.String(*s.Owner)
		case proto.AttrOwnerGroup:
			e.String(*s.OwnerGroup)
		case proto.AttrTimeAccessSet:
			putTime(*s.Atime)
		case proto.AttrTimeModifySet:
			putTime(*s.Mtime)
		case proto.AttrModeUmask:
			e.Uint32(*s.Mode)
			e.Uint32(*s.Umask)
		}
	}
	e.PutUint32At(m, uint32(e.Since(m)))
}
