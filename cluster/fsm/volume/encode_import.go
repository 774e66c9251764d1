package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// appendHead appends the pass and the number of items in its command.
func (p *ImportPass) appendHead(dst []byte, items int) []byte {
	dst = codec.AppendUvarint(p.Fence.appendTo(dst), uint64(p.Root))
	return codec.AppendUvarint(codec.AppendUvarint(dst, p.Number), uint64(items))
}

func (p *ImportPass) decodeHead(d *codec.Dec) (items int) {
	p.Fence.decode(d)
	p.Root, p.Number = cluster.Ino(d.Uvarint()), d.Uvarint()
	return decodeImportCount(d)
}

func decodeImportCount(d *codec.Dec) (items int) {
	if items = d.Count(1); items > MaxImportBatch {
		d.Fail()
		return 0
	}
	return items
}

// Kind returns KindImportObjects.
func (ImportObjects) Kind() fsm.Kind { return KindImportObjects }

// AppendTo appends the command's encoding to dst.
func (c ImportObjects) AppendTo(dst []byte) []byte {
	dst = c.appendHead(dst, len(c.Objects))
	for _, o := range c.Objects {
		dst = codec.AppendString(codec.AppendString(dst, o.Path), o.ETag)
		dst = codec.AppendUint64(codec.AppendUvarint(dst, o.Size), uint64(o.Modified))
	}
	return codec.AppendUint32(codec.AppendString(codec.AppendUvarint(dst, uint64(c.Remote)), c.Prefix), c.Gen)
}

func (c *ImportObjects) decode(d *codec.Dec) {
	for range c.decodeHead(d) {
		c.Objects = append(c.Objects, ImportedObject{d.String(MaxImportKey), d.String(MaxImportKey), d.Uvarint(), cluster.Time(d.Uint64())})
	}
	c.Remote, c.Prefix, c.Gen = cluster.RemoteID(d.Uvarint32()), d.String(MaxImportKey), d.Uint32()
}

// Kind returns KindPruneImport.
func (PruneImport) Kind() fsm.Kind { return KindPruneImport }

// AppendTo appends the command's encoding to dst.
func (c PruneImport) AppendTo(dst []byte) []byte {
	dst = c.appendHead(dst, len(c.Paths))
	for _, name := range c.Paths {
		dst = codec.AppendString(dst, name)
	}
	return dst
}

func (c *PruneImport) decode(d *codec.Dec) {
	for range c.decodeHead(d) {
		c.Paths = append(c.Paths, d.String(MaxImportPath))
	}
}

func appendImportMark(dst []byte, m importMark) []byte {
	return append(codec.AppendUvarint(codec.AppendUint64(codec.AppendUint64(dst, m.path), m.version), m.pass), byte(m.outcome))
}

func decodeImportMark(d *codec.Dec) importMark {
	return importMark{d.Uint64(), d.Uint64(), d.Uvarint(), ImportOutcome(d.Uint8())}
}
