package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Kind returns KindBeginSeal.
func (BeginSeal) Kind() fsm.Kind { return KindBeginSeal }

// AppendTo appends the command's encoding to dst.
func (c BeginSeal) AppendTo(dst []byte) []byte {
	return c.User.appendTo(codec.AppendString(codec.AppendUvarint(dst, uint64(c.Dir)), c.Path))
}

func (c *BeginSeal) decode(d *codec.Dec) {
	c.Dir, c.Path = cluster.Ino(d.Uvarint()), d.String(MaxSealPath)
	c.User.decode(d)
}

// Kind returns KindAdvanceSeal.
func (AdvanceSeal) Kind() fsm.Kind { return KindAdvanceSeal }

// AppendTo appends the command's encoding to dst.
func (c AdvanceSeal) AppendTo(dst []byte) []byte {
	return optionFollowSizes.appendIf(codec.AppendUvarint(dst, c.ID), c.FollowSizes)
}

func (c *AdvanceSeal) decode(d *codec.Dec) {
	c.ID = d.Uvarint()
	c.FollowSizes = optionFollowSizes.take(d)
}

// Kind returns KindConfirmSeal.
func (ConfirmSeal) Kind() fsm.Kind { return KindConfirmSeal }

// AppendTo appends the command's encoding to dst.
func (c ConfirmSeal) AppendTo(dst []byte) []byte {
	return append(codec.AppendUvarint(dst, c.ID), byte(c.State))
}

func (c *ConfirmSeal) decode(d *codec.Dec) { c.ID, c.State = d.Uvarint(), SealState(d.Uint8()) }

// Kind returns KindBeginUnseal.
func (BeginUnseal) Kind() fsm.Kind { return KindBeginUnseal }

// AppendTo appends the command's encoding to dst.
func (c BeginUnseal) AppendTo(dst []byte) []byte {
	return c.User.appendTo(codec.AppendUvarint(dst, c.ID))
}

func (c *BeginUnseal) decode(d *codec.Dec) {
	c.ID = d.Uvarint()
	c.User.decode(d)
}

// Kind returns KindFinishUnseal.
func (FinishUnseal) Kind() fsm.Kind { return KindFinishUnseal }

// AppendTo appends the command's encoding to dst.
func (c FinishUnseal) AppendTo(dst []byte) []byte {
	return codec.AppendUint32(codec.AppendUvarint(dst, c.ID), c.Fenced)
}

func (c *FinishUnseal) decode(d *codec.Dec) { c.ID, c.Fenced = d.Uvarint(), d.Uint32() }

// The first byte of a stored seal.
const (
	sealFormat          = 1
	followingSealFormat = 2 // the same fields, of a seal with followsSizes
)

func appendSeal(dst []byte, s *Seal) []byte {
	format := byte(sealFormat)
	if s.followsSizes {
		format = followingSealFormat
	}
	dst = codec.AppendUint64(append(dst, format, byte(s.State)), uint64(s.Since))
	for _, n := range [...]uint64{uint64(s.Dir), s.Files, s.Dirs, s.Bytes, uint64(s.Fenced)} {
		dst = codec.AppendUvarint(dst, n)
	}
	dst = codec.AppendString(codec.AppendString(dst, s.Path), s.Obstacle)
	dst = codec.AppendUvarint(dst, uint64(len(s.Confirmed)))
	for _, w := range s.Confirmed {
		dst = codec.AppendUint32(dst, uint32(w))
	}
	dst = codec.AppendUvarint(dst, uint64(len(s.walk)))
	for _, l := range s.walk {
		dst = codec.AppendUint64(codec.AppendString(codec.AppendUvarint(dst, uint64(l.dir)), l.name), l.cookie)
	}
	if s.Reopening || s.Replaces != 0 || s.User.Set {
		dst = codec.AppendUvarint(codec.AppendBool(dst, s.Reopening), s.Replaces)
	}
	if s.User.Set {
		dst = codec.AppendUvarint(s.User.appendTo(dst), s.unseenLinks)
	}
	return dst
}

func parseSeal(key, val []byte) (s Seal, ok bool) {
	k, d := codec.NewDec(key[1:]), codec.NewDec(val)
	s.ID = k.Uint64()
	format := d.Uint8()
	s.followsSizes = format == followingSealFormat
	knownFormat := format == sealFormat || s.followsSizes
	s.State, s.Since = SealState(d.Uint8()), cluster.Time(d.Uint64())
	s.Dir, s.Files, s.Dirs, s.Bytes, s.Fenced = cluster.Ino(d.Uvarint()), d.Uvarint(), d.Uvarint(), d.Uvarint(), d.Uvarint32()
	s.Path, s.Obstacle = d.String(MaxSealPath), d.String(MaxSealPath)
	for range d.Count(4) {
		s.Confirmed = append(s.Confirmed, cluster.WriterID(d.Uint32()))
	}
	for range d.Count(10) {
		s.walk = append(s.walk, walkLevel{dir: cluster.Ino(d.Uvarint()), name: d.String(cluster.MaxName), cookie: d.Uint64()})
	}
	if d.Len() > 0 {
		s.Reopening, s.Replaces = d.Bool(), d.Uvarint()
	}
	s.User.decode(&d)
	if s.User.Set {
		s.unseenLinks = d.Uvarint()
	}
	return s, k.Done() == nil && d.Done() == nil && knownFormat && s.State >= SealMarking && s.State <= SealBusy
}
