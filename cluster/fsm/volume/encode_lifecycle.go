package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

func appendUnitRef(dst []byte, u UnitRef) []byte {
	return appendUvarints(codec.AppendString(dst, u.Name), uint64(u.Ino), uint64(u.Mtime), u.Digest)
}

func decodeUnitRef(d *codec.Dec) UnitRef {
	return UnitRef{d.String(cluster.MaxName), cluster.Ino(d.Uvarint()), cluster.Time(d.Uvarint()), d.Uvarint()}
}

func (t *UnitTarget) appendTarget(dst []byte) []byte {
	return appendUnitRef(codec.AppendUvarint(t.Fence.appendTo(dst), uint64(t.Dir)), t.UnitRef)
}

func (t *UnitTarget) decodeTarget(d *codec.Dec) {
	t.Fence.decode(d)
	t.Dir, t.UnitRef = cluster.Ino(d.Uvarint()), decodeUnitRef(d)
}

// Kind returns KindDetachUnit.
func (DetachUnit) Kind() fsm.Kind { return KindDetachUnit }

// AppendTo appends the command's encoding to dst.
func (c DetachUnit) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendString(c.appendTarget(dst), c.Path), uint64(len(c.Successors)))
	for _, s := range c.Successors {
		dst = appendUnitRef(dst, s)
	}
	return optionSparesSeals.appendIf(optionLargeUnits.appendIf(dst, c.Large), c.SparesSeals)
}

func (c *DetachUnit) decode(d *codec.Dec) {
	c.decodeTarget(d)
	c.Path = d.String(MaxJobText)
	n := d.Count(1)
	if n > MaxSuccessors {
		d.Fail()
		return
	}
	for range n {
		c.Successors = append(c.Successors, decodeUnitRef(d))
	}
	c.Large = optionLargeUnits.take(d)
	c.SparesSeals = optionSparesSeals.take(d)
}

// Kind returns KindReattachUnit.
func (ReattachUnit) Kind() fsm.Kind { return KindReattachUnit }

// AppendTo appends the command's encoding to dst.
func (c ReattachUnit) AppendTo(dst []byte) []byte {
	return c.appendTarget(dst)
}

func (c *ReattachUnit) decode(d *codec.Dec) {
	c.decodeTarget(d)
}

// Kind returns KindReclaimUnit.
func (ReclaimUnit) Kind() fsm.Kind { return KindReclaimUnit }

// AppendTo appends the command's encoding to dst.
func (c ReclaimUnit) AppendTo(dst []byte) []byte {
	return codec.AppendUvarint(c.appendTarget(dst), uint64(c.Written))
}

func (c *ReclaimUnit) decode(d *codec.Dec) {
	c.decodeTarget(d)
	c.Written = cluster.Time(d.Uvarint())
}

// Kind returns KindConvertUnit.
func (ConvertUnit) Kind() fsm.Kind { return KindConvertUnit }

// AppendTo appends the command's encoding to dst.
func (c ConvertUnit) AppendTo(dst []byte) []byte {
	dst = codec.AppendString(appendClass(c.appendTarget(dst), c.Class), c.Path)
	return optionLargeUnits.appendIf(dst, c.Large)
}

func (c *ConvertUnit) decode(d *codec.Dec) {
	c.decodeTarget(d)
	c.Class, c.Path = decodeClass(d), d.String(maxConversionPath)
	c.Large = optionLargeUnits.take(d)
}
