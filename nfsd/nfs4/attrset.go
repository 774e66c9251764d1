package nfs4

import (
	"math"
	"math/bits"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// A change holds the attributes that a client wants to set.
type change struct {
	set    vfs.SetAttr
	umask  bool // the mode came as mode_umask
	names  naming
	status proto.Status // the reason why they cannot be set, or OK
}

// decodeAttrs decodes a fattr4 of attributes to set. create says that they are for a new file,
// which allows mode_umask.
func (c *compound) decodeAttrs(create bool) (a change) {
	asked, extra := decodeBitmap(c.d)
	values := c.d.Opaque(c.d.Remaining())
	switch {
	case c.d.Err() != nil:
		a.status = proto.ErrBadxdr
		return a
	case extra || c.offered(asked) != asked:
		a.status = proto.ErrAttrnotsupp
		return a
	case asked.without(settable(c.minor)).any(),
		asked.has(proto.AttrModeUmask) && (!create || asked.has(proto.AttrMode)),
		asked.and(delegatedTimes).any() && (create || asked.without(delegatedTimes).any()):
		a.status = proto.ErrInval
		return a
	}
	a.names = naming{c.call.Context(), c.p.cfg.ResolveName}
	var d xdr.Decoder
	d.Init(values)
	for w, word := range asked {
		for ; word != 0; word &= word - 1 {
			if st := a.decode(&d, 32*w+bits.TrailingZeros32(word)); st != proto.OK && a.status == proto.OK {
				a.status = st
			}
		}
	}
	if d.Err() != nil || d.Remaining() > 0 {
		a.status = proto.ErrBadxdr
	}
	return a
}

func (a *change) decode(d *xdr.Decoder, n int) proto.Status {
	s := &a.set
	switch n {
	case proto.AttrSize:
		s.Mask |= cluster.SetSize
		if s.Size = d.Uint64(); s.Size > cluster.MaxFileSize {
			return proto.ErrFbig
		}
	case proto.AttrACL:
		s.Mask |= cluster.SetACL
		return a.names.decodeACL(d, &s.ACL)
	case proto.AttrMode:
		s.Mask |= cluster.SetMode
		s.Mode = d.Uint32()
	case proto.AttrModeUmask: // RFC 8275 §5
		s.Mask |= cluster.SetMode
		a.umask = true
		mode, umask := d.Uint32(), d.Uint32()
		if umask&^0o777 != 0 {
			return proto.ErrInval
		}
		s.Mode, s.Umasked = mode&^umask, mode&umask
	case proto.AttrOwner:
		s.Mask |= cluster.SetUID
		return a.names.decode(d, &s.UID, false)
	case proto.AttrOwnerGroup:
		s.Mask |= cluster.SetGID
		return a.names.decode(d, &s.GID, true)
	case proto.AttrTimeAccessSet:
		return decodeSetTime(d, s, &s.Atime, cluster.SetAtime, cluster.SetAtimeNow)
	case proto.AttrTimeCreate:
		// macOS and FreeBSD send it to any server that lists it. Snapshots and purge rules rely on
		// the true time, so it is ignored, and is not reported as set.
		return decodeTime(d, new(vfs.Time))
	case proto.AttrTimeModifySet:
		return decodeSetTime(d, s, &s.Mtime, cluster.SetMtime, cluster.SetMtimeNow)
	case proto.AttrTimeDelegAccess:
		s.Mask |= cluster.SetDelegated | cluster.SetAtime
		return decodeTime(d, &s.Atime)
	case proto.AttrTimeDelegModify:
		s.Mask |= cluster.SetDelegated | cluster.SetMtime
		return decodeTime(d, &s.Mtime)
	}
	if s.Mode&^cluster.ModeMask != 0 {
		return proto.ErrInval
	}
	return proto.OK
}

// decodeSetTime decodes a settime4.
func decodeSetTime(d *xdr.Decoder, s *vfs.SetAttr, t *vfs.Time, set, now vfs.SetMask) proto.Status {
	switch d.Uint32() {
	case proto.SetToServerTime:
		s.Mask |= now
	case proto.SetToClientTime:
		s.Mask |= set
		return decodeTime(d, t)
	default:
		return proto.ErrBadxdr
	}
	return proto.OK
}

// decodeTime decodes an nfstime4, clamping it to the range that can be stored.
func decodeTime(d *xdr.Decoder, t *vfs.Time) proto.Status {
	sec, nsec := d.Int64(), d.Uint32()
	if nsec >= second {
		return proto.ErrInval
	}
	const limit = math.MaxInt64/second - 1
	sec = max(-limit, min(limit, sec))
	*t = vfs.Time(sec*second + int64(nsec))
	return proto.OK
}

// done returns the bitmap of the attributes that were set.
func (a *change) done(set vfs.SetMask) (b bitmap) {
	if set&cluster.SetMode != 0 {
		if a.umask {
			b.set(proto.AttrModeUmask)
		} else {
			b.set(proto.AttrMode)
		}
	}
	for _, x := range [...]struct {
		mask vfs.SetMask
		attr int
	}{
		{cluster.SetSize, proto.AttrSize},
		{cluster.SetACL, proto.AttrACL},
		{cluster.SetUID, proto.AttrOwner},
		{cluster.SetGID, proto.AttrOwnerGroup},
		{cluster.SetAtime | cluster.SetAtimeNow, proto.AttrTimeAccessSet},
		{cluster.SetMtime | cluster.SetMtimeNow, proto.AttrTimeModifySet},
	} {
		if set&x.mask != 0 {
			b.set(x.attr)
		}
	}
	return b
}

// setattr is SETATTR (RFC 8881 §18.30). The stateid is checked only if the size changes or
// the times are delegated. With other attributes, clients send the anonymous stateid or that of a closed open.
func (c *compound) setattr() proto.Status {
	sid := c.stateid()
	attrs := c.decodeAttrs(false)
	c.keepBody, c.note.set = true, attrs.set
	set, st := c.applyAttrs(sid, &attrs)
	encodeBitmap(c.e, set)
	return st
}
