package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

func appendLayoutKey(dst []byte, ino cluster.Ino, client uint64) []byte {
	return codec.AppendUint64(codec.AppendUint64(append(dst, prefixLayout), uint64(ino)), client)
}

func layoutKey(ino cluster.Ino, client uint64) []byte {
	return appendLayoutKey(make([]byte, 0, 1+8+8), ino, client)
}

func (r *layoutRecord) encode() []byte {
	b := codec.AppendUvarint(codec.AppendUvarint(nil, r.oldest), r.newest)
	b = codec.AppendUvarint(b, uint64(len(r.fences)))
	for _, f := range r.fences {
		b = codec.AppendUvarint(codec.AppendUvarint(codec.AppendUvarint(b, f.index), f.start), f.end)
	}
	return b
}

func decodeLayoutRecord(val []byte) (layoutRecord, bool) {
	d := codec.NewDec(val)
	r := layoutRecord{oldest: d.Uvarint(), newest: d.Uvarint()}
	r.fences = make([]layoutFence, d.Count(3))
	for i := range r.fences {
		r.fences[i] = layoutFence{d.Uvarint(), d.Uvarint(), d.Uvarint()}
	}
	return r, d.Done() == nil && len(r.fences) <= maxLayoutFences
}

func loadLayouts(r fsm.Reader, ino cluster.Ino, client uint64) (layoutRecord, bool) {
	val, ok := r.Get(nil, layoutKey(ino, client))
	if !ok {
		return layoutRecord{}, false
	}
	rec, ok := decodeLayoutRecord(val)
	if !ok {
		damaged("a layout record of inode", uint64(ino))
	}
	return rec, true
}

// HasWriteLayout reports whether a client may have a valid WriteLayout of a file.
func (v View) HasWriteLayout(ino cluster.Ino, client uint64) bool {
	sc := scratches.Get().(*scratch)
	defer scratches.Put(sc)
	val, ok := v.Get(sc.val[:0], appendLayoutKey(sc.key[:0], ino, client))
	sc.val = val[:0]
	return ok
}

// hasClientState reports whether a client has a state of a file.
func hasClientState(r fsm.Reader, ino cluster.Ino, client uint64) (has bool) {
	lower := codec.AppendUint64(appendClientStates(nil, client), uint64(ino))
	r.Ascend(lower, codec.AppendUpper(nil, lower), func(_, _ []byte) bool {
		has = true
		return false
	})
	return has
}

func (c *checker) checkLayouts() {
	c.each(prefixLayout, func(key, val []byte) {
		d := codec.NewDec(key[1:])
		ino, client := cluster.Ino(d.Uint64()), d.Uint64()
		if _, ok := decodeLayoutRecord(val); !ok || d.Done() != nil {
			c.inodef(ino, "the layout record %x is corrupt", key)
		} else if !hasClientState(c.Reader, ino, client) {
			c.inodef(ino, "client %x has a write layout, but no open", client)
		}
	})
}
