package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

const (
	mirrorFormat = 1
	minUpdate    = 5 // encoded bytes of an update, or of one of its extents
)

// The flags of an encoded Update.
const (
	updateRemoves = 1 << iota
	updateHasWholeClass
	updateHasObject
)

// Kind returns KindBeginMirror.
func (BeginMirror) Kind() fsm.Kind { return KindBeginMirror }

// AppendTo appends the command's encoding to dst.
func (c BeginMirror) AppendTo(dst []byte) []byte {
	dst = c.Job.AppendTo(append(dst, c.HashKey[:]...))
	return optionOneOrder.appendIf(dst, c.OneOrder)
}

func (c *BeginMirror) decode(d *codec.Dec) {
	copy(c.HashKey[:], d.Fixed(len(c.HashKey)))
	c.Job.decode(d)
	c.OneOrder = optionOneOrder.take(d)
}

// Kind returns KindStageUpdates.
func (StageUpdates) Kind() fsm.Kind { return KindStageUpdates }

// AppendTo appends the command's encoding to dst.
func (c StageUpdates) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(c.Fence.appendTo(dst), uint64(len(c.Updates)))
	for i := range c.Updates {
		dst = c.Updates[i].AppendTo(dst)
	}
	return optionSharesBlobs.appendIf(dst, c.SharesBlobs)
}

func (c *StageUpdates) decode(d *codec.Dec) {
	c.Fence.decode(d)
	for n := d.Count(minUpdate); n > 0 && d.Err() == nil; n-- {
		c.Updates = append(c.Updates, DecodeUpdate(d))
	}
	c.SharesBlobs = optionSharesBlobs.take(d)
}

// Kind returns KindStepMirror.
func (StepMirror) Kind() fsm.Kind { return KindStepMirror }

// AppendTo appends the command's encoding to dst.
func (c StepMirror) AppendTo(dst []byte) []byte {
	return appendMirrorPoint(append(c.Fence.appendTo(dst), byte(c.Action)), c.To)
}

func (c *StepMirror) decode(d *codec.Dec) {
	c.Fence.decode(d)
	if c.Action, c.To = MirrorAction(d.Uint8()), decodeMirrorPoint(d); c.Action > MirrorPromote {
		d.FailUnknown()
	}
}

func appendMirrorPoint(dst []byte, p MirrorPoint) []byte {
	return appendUvarints(dst, p.Chain, p.Number, uint64(p.Time))
}

func decodeMirrorPoint(d *codec.Dec) MirrorPoint {
	return MirrorPoint{d.Uvarint(), d.Uvarint(), cluster.Time(d.Uvarint())}
}

func appendMirror(dst []byte, m *Mirror) []byte {
	dst = appendUvarints(appendMirrorPoint(append(dst, mirrorFormat), m.At), m.Staged, m.Switch)
	return codec.AppendString(dst, m.cursor)
}

func parseMirror(val []byte) (Mirror, bool) {
	d := codec.NewDec(val)
	format := d.Uint8()
	m := Mirror{At: decodeMirrorPoint(&d), Staged: d.Uvarint(), Switch: d.Uvarint(), cursor: d.String(maxString)}
	return m, d.Done() == nil && format == mirrorFormat
}

// AppendUpdateKey appends the encoding of k to dst.
func AppendUpdateKey(dst []byte, k UpdateKey) []byte {
	return codec.AppendString(appendUvarints(append(dst, byte(k.Kind)), uint64(k.Ino), k.Pos), k.Xattr)
}

// DecodeUpdateKey reverses AppendUpdateKey.
func DecodeUpdateKey(d *codec.Dec) UpdateKey {
	return UpdateKey{Kind: UpdateKind(d.Uint8()), Ino: cluster.Ino(d.Uvarint()), Pos: d.Uvarint(), Xattr: d.String(cluster.MaxName)}
}

func (u *Update) flags() byte {
	switch {
	case u.Remove:
		return updateRemoves
	case u.Kind == UpdateInode && u.WholeClass:
		return updateHasWholeClass
	case u.Kind == UpdateData && u.Object != nil:
		return updateHasObject
	}
	return 0
}

// AppendTo appends the update's encoding to dst. Backups store it too.
func (u *Update) AppendTo(dst []byte) []byte {
	dst = append(AppendUpdateKey(dst, u.UpdateKey), u.flags())
	switch {
	case u.Remove:
		return dst
	case u.Kind == UpdateData:
		dst = codec.AppendUvarint(appendNewBlobs(dst, u.Blobs), uint64(len(u.Extents)))
		for _, e := range u.Extents {
			dst = codec.AppendBytes(appendUvarints(dst, e.Off-u.Pos, uint64(e.Len), uint64(e.Blob), uint64(e.BlobOff)), e.Bytes)
		}
		if u.Object != nil {
			dst = codec.AppendUvarint(codec.AppendBytes(dst, appendObject(nil, u.Object)), u.KeyFence)
		}
		return dst
	case u.Kind == UpdateInode:
		attr := u.Attr
		attr.Hidden = 0 // backups omit hidden names
		dst = appendAttr(dst, &attr)
	case u.Kind == UpdateEntry:
		dst = codec.AppendUvarint(dst, uint64(u.Child))
	}
	return codec.AppendString(dst, u.Value)
}

// DecodeUpdate reverses Update.AppendTo. The bytes of extents alias the input.
func DecodeUpdate(d *codec.Dec) Update {
	u := Update{UpdateKey: DecodeUpdateKey(d)}
	flags := d.Uint8()
	u.Remove, u.WholeClass = flags == updateRemoves, flags == updateHasWholeClass
	if flags == updateHasObject {
		u.Object = &Object{}
	}
	switch {
	case u.Kind < UpdateInode || u.Kind > UpdateData || flags != u.flags():
		d.FailUnknown()
	case u.Remove:
		return u
	case u.Kind == UpdateData:
		u.Blobs = decodeNewBlobs(d)
		for range d.Count(minUpdate) {
			u.Extents = append(u.Extents, NewExtent{u.Pos + d.Uvarint(), d.Uvarint32(), cluster.BlobID(d.Uvarint()), d.Uvarint32(), d.Bytes(cluster.MaxInline)})
		}
		if u.Object != nil {
			u.decodeObject(d)
		}
		return u
	case u.Kind == UpdateInode:
		decodeAttr(d, &u.Attr)
	case u.Kind == UpdateEntry:
		u.Child = cluster.Ino(d.Uvarint())
	}
	u.Value = d.String(MaxXattrValue)
	return u
}

// decodeObject reads an object that has its length before it, because it ends with an optional field.
func (u *Update) decodeObject(d *codec.Dec) {
	inner := codec.NewDec(d.Bytes(cluster.MaxCommand))
	*u.Object = decodeObject(&inner)
	if inner.Done() != nil {
		d.Fail()
	}
	u.KeyFence = d.Uvarint()
}

func parseUpdate(val []byte) (Update, bool) {
	d := codec.NewDec(val)
	u := DecodeUpdate(&d)
	return u, d.Done() == nil
}
