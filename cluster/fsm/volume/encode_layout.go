package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Kind returns KindGrantLayout.
func (GrantLayout) Kind() fsm.Kind { return KindGrantLayout }

// AppendTo appends the command's encoding to dst.
func (c GrantLayout) AppendTo(dst []byte) []byte {
	return codec.AppendUint64(codec.AppendUvarint(dst, uint64(c.Ino)), c.Client)
}

func (c *GrantLayout) decode(d *codec.Dec) { c.Ino, c.Client = cluster.Ino(d.Uvarint()), d.Uint64() }

// Kind returns KindFenceLayouts.
func (FenceLayouts) Kind() fsm.Kind { return KindFenceLayouts }

// AppendTo appends the command's encoding to dst.
func (c FenceLayouts) AppendTo(dst []byte) []byte {
	dst = codec.AppendUint64(codec.AppendUvarint(dst, uint64(c.Ino)), c.Client)
	return codec.AppendUvarint(codec.AppendUvarint(dst, c.Start), c.End)
}

func (c *FenceLayouts) decode(d *codec.Dec) {
	c.Ino, c.Client, c.Start, c.End = cluster.Ino(d.Uvarint()), d.Uint64(), d.Uvarint(), d.Uvarint()
}

// AppendTo appends the layout's encoding to dst.
func (l WriteLayout) AppendTo(dst []byte) []byte {
	return codec.AppendUvarint(codec.AppendUint64(dst, l.Client), l.Generation)
}

func (l *WriteLayout) decode(d *codec.Dec) { l.Client, l.Generation = d.Uint64(), d.Uvarint() }

// DecodeWriteLayout decodes the result of a GrantLayout that did not fail.
func DecodeWriteLayout(body []byte) (l WriteLayout, err error) {
	d := codec.NewDec(body)
	l.decode(&d)
	return l, d.Done()
}
