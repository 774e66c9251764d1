package volume

import (
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/acl"
)

// maxString bounds the strings and byte strings in commands. The handlers enforce the real
// limits, so that they can return a specific error.
const maxString = cluster.MaxCommand

// maxGroups bounds the supplementary groups of a credential.
const maxGroups = 1 << 16

// hasACL in an encoded file type says that an ACL follows. Results carry it as inodes do,
// because front-ends check permissions against the attributes that a command returns.
const hasACL = 0x80

// hasKept in an encoded file type says that Attr.Kept follows, after any ACL.
const hasKept = 0x40

// hasHidden in an encoded file type says that Attr.Hidden follows those.
const hasHidden = 0x20

func appendAttr(dst []byte, a *cluster.Attr) []byte {
	dst = codec.AppendUvarint(dst, uint64(a.Ino))
	dst = codec.AppendUint32(dst, a.Gen)
	kind := len(dst)
	dst = append(dst, byte(a.Type)&^(hasACL|hasKept|hasHidden))
	if a.ACL != "" {
		dst[kind] |= hasACL
		dst = codec.AppendString(dst, string(a.ACL))
	}
	if a.Kept.Writer != 0 {
		dst[kind] |= hasKept
		dst = appendUvarints(dst, uint64(a.Kept.Writer), a.Kept.Change)
	}
	if a.Hidden != 0 {
		dst[kind] |= hasHidden
		dst = codec.AppendUint16(dst, a.Hidden)
	}
	dst = codec.AppendUvarint(dst, uint64(a.Mode))
	dst = codec.AppendUvarint(dst, uint64(a.Nlink))
	dst = codec.AppendUvarint(dst, uint64(a.UID))
	dst = codec.AppendUvarint(dst, uint64(a.GID))
	dst = codec.AppendUvarint(dst, a.Size)
	dst = codec.AppendUvarint(dst, a.Used)
	dst = codec.AppendUvarint(dst, uint64(a.Major))
	dst = codec.AppendUvarint(dst, uint64(a.Minor))
	dst = codec.AppendUint64(dst, uint64(a.Atime))
	dst = codec.AppendUint64(dst, uint64(a.Mtime))
	dst = codec.AppendUint64(dst, uint64(a.Ctime))
	dst = codec.AppendUint64(dst, uint64(a.Btime))
	dst = codec.AppendUvarint(dst, a.Change)
	dst = codec.AppendUvarint(dst, uint64(a.Parent))
	return appendClass(dst, a.Class)
}

func decodeAttr(d *codec.Dec, a *cluster.Attr) {
	a.Ino = cluster.Ino(d.Uvarint())
	a.Gen = d.Uint32()
	kind := d.Uint8()
	a.Type, a.ACL, a.Kept, a.Hidden = cluster.FileType(kind&^(hasACL|hasKept|hasHidden)), "", cluster.Kept{}, 0
	if kind&hasACL != 0 {
		if a.ACL = cluster.ACL(d.String(acl.MaxSize)); a.ACL == "" {
			d.Fail()
		}
	}
	if kind&hasKept != 0 {
		a.Kept = cluster.Kept{Writer: cluster.WriterID(d.Uvarint32()), Change: d.Uvarint()}
		if a.Kept.Writer == 0 {
			d.Fail()
		}
	}
	if kind&hasHidden != 0 {
		if a.Hidden = d.Uint16(); a.Hidden == 0 {
			d.Fail()
		}
	}
	a.Mode = d.Uvarint32()
	a.Nlink = d.Uvarint32()
	a.UID = d.Uvarint32()
	a.GID = d.Uvarint32()
	a.Size = d.Uvarint()
	a.Used = d.Uvarint()
	a.Major = d.Uvarint32()
	a.Minor = d.Uvarint32()
	a.Atime = cluster.Time(d.Uint64())
	a.Mtime = cluster.Time(d.Uint64())
	a.Ctime = cluster.Time(d.Uint64())
	a.Btime = cluster.Time(d.Uint64())
	a.Change = d.Uvarint()
	a.Parent = cluster.Ino(d.Uvarint())
	a.Class = decodeClass(d)
}

// appendClass appends a class. Optional parts that are unset take no space.
func appendClass(dst []byte, c cluster.Class) []byte {
	at := len(dst)
	dst = appendParts(append(dst, byte(c.Consistency)&^classFlags|partsOf(c.Code, c.Disk), c.Copies), c.Code, c.Disk)
	if c.Unit != cluster.NoUnit {
		dst[at] |= hasUnit
		dst = append(dst, byte(c.Unit))
	}
	if c.MinCopies != 0 {
		dst[at] |= hasMinCopies
		dst = append(dst, c.MinCopies)
	}
	if c.ReadAhead != cluster.AdaptiveReadAhead {
		dst[at] |= hasReadAhead
		dst = append(dst, byte(c.ReadAhead))
	}
	if c.Remote != 0 {
		dst[at] |= hasRemote
		dst = codec.AppendUvarint(codec.AppendUvarint(dst, uint64(c.Remote)), uint64(c.RemoteAfter))
	}
	if c.OldVersions != cluster.InheritedVersions {
		dst[at] |= hasOldVersions
		dst = append(dst, byte(c.OldVersions))
	}
	return dst
}

// Flags for the optional parts that follow. A replica set has only the first two.
const (
	hasCode        = 0x80
	hasDisk        = 0x40
	hasUnit        = 0x20
	hasMinCopies   = 0x10
	hasReadAhead   = 0x08
	hasRemote      = 0x04
	hasOldVersions = 0x02
	classFlags     = hasCode | hasDisk | hasUnit | hasMinCopies | hasReadAhead | hasRemote | hasOldVersions
)

// partsOf returns the flags for the parts that appendParts appends. A class or set without a
// code or disk class has none.
func partsOf(c cluster.Code, d cluster.DiskClass) (flags byte) {
	if !c.IsZero() {
		flags |= hasCode
	}
	if d != cluster.AnyDisk {
		flags |= hasDisk
	}
	return flags
}

func appendParts(dst []byte, c cluster.Code, d cluster.DiskClass) []byte {
	if !c.IsZero() {
		dst = append(dst, c.K, c.M)
	}
	if d != cluster.AnyDisk {
		dst = append(dst, byte(d))
	}
	return dst
}

// decodeParts decodes the parts that flags announces. A zero part is malformed, because it is
// encoded by omission. The handlers validate other values.
func decodeParts(d *codec.Dec, flags byte) (c cluster.Code, disk cluster.DiskClass) {
	if flags&hasCode != 0 {
		c = decodeCode(d)
	}
	if flags&hasDisk != 0 {
		if disk = cluster.DiskClass(d.Uint8()); disk == cluster.AnyDisk {
			d.Fail()
		}
	}
	return c, disk
}

func decodeClass(d *codec.Dec) cluster.Class {
	flags := d.Uint8()
	c := cluster.Class{Consistency: cluster.Consistency(flags &^ classFlags), Copies: d.Uint8()}
	c.Code, c.Disk = decodeParts(d, flags)
	if flags&hasUnit != 0 {
		if c.Unit = cluster.StripeUnit(d.Uint8()); c.Unit == cluster.NoUnit {
			d.Fail()
		}
	}
	if flags&hasMinCopies != 0 {
		if c.MinCopies = d.Uint8(); c.MinCopies == 0 {
			d.Fail()
		}
	}
	if flags&hasReadAhead != 0 {
		if c.ReadAhead = cluster.ReadAhead(d.Uint8()); c.ReadAhead == cluster.AdaptiveReadAhead {
			d.Fail()
		}
	}
	if flags&hasRemote != 0 {
		if c.Remote, c.RemoteAfter = cluster.RemoteID(d.Uvarint32()), d.Uvarint32(); c.Remote == 0 {
			d.Fail()
		}
	}
	if flags&hasOldVersions != 0 {
		if c.OldVersions = cluster.OldVersions(d.Uint8()); c.OldVersions != cluster.PrivateVersions && c.OldVersions != cluster.SharedVersions {
			d.FailUnknown()
		}
	}
	return c
}

// decodeCode decodes a code. The zero code is malformed, because it is encoded by omission. The
// handlers validate other values.
func decodeCode(d *codec.Dec) cluster.Code {
	c := cluster.Code{K: d.Uint8(), M: d.Uint8()}
	if c.IsZero() {
		d.Fail()
	}
	return c
}

func appendCred(dst []byte, c *cluster.Cred) []byte {
	dst = codec.AppendUvarint(dst, uint64(c.UID))
	dst = codec.AppendUvarint(dst, uint64(c.GID))
	dst = codec.AppendUvarint(dst, uint64(len(c.GIDs)))
	for _, g := range c.GIDs {
		dst = codec.AppendUvarint(dst, uint64(g))
	}
	return dst
}

func decodeCred(d *codec.Dec, c *cluster.Cred) {
	c.UID = d.Uvarint32()
	c.GID = d.Uvarint32()
	n := d.Count(1)
	if n > maxGroups {
		d.Fail()
		return
	}
	if n > 0 {
		c.GIDs = make([]uint32, n)
		for i := range c.GIDs {
			c.GIDs[i] = d.Uvarint32()
		}
	}
}

// appendSetAttr appends the mask and the fields that it selects.
func appendSetAttr(dst []byte, a *cluster.SetAttr) []byte {
	dst = codec.AppendUvarint(dst, uint64(a.Mask))
	if a.Mask&cluster.SetMode != 0 {
		dst = codec.AppendUvarint(dst, uint64(a.Mode))
	}
	if a.Mask&cluster.SetUID != 0 {
		dst = codec.AppendUvarint(dst, uint64(a.UID))
	}
	if a.Mask&cluster.SetGID != 0 {
		dst = codec.AppendUvarint(dst, uint64(a.GID))
	}
	if a.Mask&cluster.SetSize != 0 {
		dst = codec.AppendUvarint(dst, a.Size)
	}
	if a.Mask&cluster.SetAtime != 0 {
		dst = codec.AppendUint64(dst, uint64(a.Atime))
	}
	if a.Mask&cluster.SetMtime != 0 {
		dst = codec.AppendUint64(dst, uint64(a.Mtime))
	}
	if a.Mask&cluster.SetACL != 0 {
		dst = codec.AppendString(dst, string(a.ACL))
	}
	return dst
}

func decodeSetAttr(d *codec.Dec, a *cluster.SetAttr) {
	a.Mask = cluster.SetMask(d.Uvarint16())
	if a.Mask&cluster.SetMode != 0 {
		a.Mode = d.Uvarint32()
	}
	if a.Mask&cluster.SetUID != 0 {
		a.UID = d.Uvarint32()
	}
	if a.Mask&cluster.SetGID != 0 {
		a.GID = d.Uvarint32()
	}
	if a.Mask&cluster.SetSize != 0 {
		a.Size = d.Uvarint()
	}
	if a.Mask&cluster.SetAtime != 0 {
		a.Atime = cluster.Time(d.Uint64())
	}
	if a.Mask&cluster.SetMtime != 0 {
		a.Mtime = cluster.Time(d.Uint64())
	}
	if a.Mask&cluster.SetACL != 0 {
		a.ACL = cluster.ACL(d.String(maxString))
	}
}

func appendChange(dst []byte, c cluster.ChangeInfo) []byte {
	return codec.AppendUvarint(codec.AppendUvarint(dst, c.Before), c.After)
}

func decodeChange(d *codec.Dec) cluster.ChangeInfo {
	return cluster.ChangeInfo{Before: d.Uvarint(), After: d.Uvarint()}
}

func appendInos(dst []byte, inos []cluster.Ino) []byte { return appendIntegers(dst, inos) }

func decodeInos(d *codec.Dec) []cluster.Ino { return decodeIntegers[cluster.Ino](d, math.MaxInt) }

func appendIntegers[T ~int64 | ~uint64](dst []byte, list []T) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(list)))
	for _, n := range list {
		dst = codec.AppendUvarint(dst, uint64(n))
	}
	return dst
}

// decodeIntegers reads a list of appendIntegers, and fails if it is longer than limit.
func decodeIntegers[T ~int64 | ~uint64](d *codec.Dec, limit int) []T {
	n := d.Count(1)
	if n > limit {
		d.Fail()
		return nil
	}
	if n == 0 {
		return nil
	}
	list := make([]T, n)
	for i := range list {
		list[i] = T(d.Uvarint())
	}
	return list
}
