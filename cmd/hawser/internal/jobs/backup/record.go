package backup

import (
	"cmp"
	"encoding/hex"
	"iter"
	"slices"

	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const (
	blockSize = 4 << 10 // the unit of changes, holes and checksums
	chunkSize = 4 << 20 // bytes of a file per record
)

// A position is a key in JSON, which cannot hold names that are not UTF-8.
type position struct{ volume.UpdateKey }

// MarshalText implements encoding.TextMarshaler.
func (p position) MarshalText() ([]byte, error) {
	return hex.AppendEncode(nil, volume.AppendUpdateKey(nil, p.UpdateKey)), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *position) UnmarshalText(text []byte) error {
	raw, err := hex.AppendDecode(nil, text)
	d := codec.NewDec(raw)
	p.UpdateKey = volume.DecodeUpdateKey(&d)
	return cmp.Or(err, d.Done())
}

// A record is an update whose data is in packs.
type record struct {
	volume.Update
	backup uint64  // the last one that changed it
	pieces []piece // of a chunk, in order; earlier layers show between them

	// In memory only: why some data of a chunk is unreadable, and how many bytes.
	lost      error
	lostBytes uint32
}

// records is a stream in key order. It ends at the first error.
type records = iter.Seq2[*record, error]

// A piece is a range of whole blocks in a chunk. A file's last block may be short.
type piece struct {
	off, len uint32
	hole     bool
	pack     objectID
	packOff  uint32
	data     []byte // in memory only
}

func blocks(n uint32) uint32 { return (n + blockSize - 1) / blockSize }

// end returns the offset of the block after p.
func (p *piece) end() uint32 { return p.off + blocks(p.len)*blockSize }

// overlay returns the pieces of top, and those parts of bottom that top does not cover.
func overlay(bottom, top []piece) []piece {
	out := slices.Clone(top)
	for _, p := range bottom {
		for at, end := p.off, p.off+p.len; at < end; {
			for len(top) > 0 && top[0].end() <= at {
				top = top[1:]
			}
			stop, next := end, end
			if len(top) > 0 && top[0].off < end {
				stop, next = top[0].off, top[0].end()
			}
			if at < stop {
				out = append(out, piece{off: at, len: stop - at, hole: p.hole, pack: p.pack, packOff: p.packOff + at - p.off})
			}
			at = next
		}
	}
	slices.SortFunc(out, func(a, b piece) int { return cmp.Compare(a.off, b.off) })
	return out
}

// dropRemovals prepares r for the lowest layer, and reports whether anything is left of it.
func (r *record) dropRemovals() bool {
	r.pieces = slices.DeleteFunc(r.pieces, func(p piece) bool { return p.hole })
	return !r.Remove && (r.Kind != volume.UpdateData || len(r.pieces) > 0)
}

// dropDataUpTo drops the data that a backup or its predecessors wrote.
func (r *record) dropDataUpTo(number uint64) {
	r.pieces = slices.DeleteFunc(r.pieces, func(p piece) bool { return !p.hole && p.pack.Backup <= number })
}

func (r *record) dataBytes() (n int) {
	for _, p := range r.pieces {
		if !p.hole {
			n += int(p.len)
		}
	}
	return n
}

// weight estimates the memory that r takes with its data.
func (r *record) weight() int {
	return (1+len(r.pieces))*blockSize + len(r.Value) + len(r.Attr.ACL) + r.dataBytes()
}

func (r *record) count(p *volume.JobProgress) {
	if p.Bytes += uint64(r.dataBytes()); r.Kind == volume.UpdateInode {
		p.Files++
	}
}

func appendRecord(dst []byte, r *record) []byte {
	dst = codec.AppendUvarint(codec.AppendUvarint(r.AppendTo(dst), r.backup), uint64(len(r.pieces)))
	for _, p := range r.pieces {
		dst = codec.AppendUvarint(codec.AppendUvarint(dst, uint64(p.off/blockSize)), uint64(p.len))
		if dst = codec.AppendBool(dst, p.hole); !p.hole {
			dst = codec.AppendUint64(codec.AppendUvarint(dst, p.pack.Backup), p.pack.Random)
			dst = codec.AppendUvarint(dst, uint64(p.packOff))
		}
	}
	return dst
}

func decodeRecord(d *codec.Dec) *record {
	r := &record{Update: volume.DecodeUpdate(d), backup: d.Uvarint()}
	if len(r.Blobs)+len(r.Extents) > 0 || r.WholeClass || r.Object != nil {
		d.Fail()
	}
	for n, end := d.Count(3), uint32(0); n > 0 && d.Err() == nil; n-- {
		p := piece{off: uint32(d.Uvarint16()) * blockSize, len: d.Uvarint32(), hole: d.Bool()}
		if !p.hole {
			p.pack, p.packOff = objectID{d.Uvarint(), d.Uint64()}, d.Uvarint32()
		}
		if r.Kind != volume.UpdateData || p.off < end || p.len == 0 || p.len > chunkSize || p.end() > chunkSize || p.packOff > maxPack {
			d.Fail()
		}
		r.pieces, end = append(r.pieces, p), p.end()
	}
	return r
}

// merge combines streams, of which later ones override earlier ones.
func merge(streams ...records) records {
	return func(yield func(*record, error) bool) {
		heads := make([]*record, len(streams))
		pulls := make([]func() (*record, error, bool), len(streams))
		for i, s := range streams {
			var stop func()
			pulls[i], stop = iter.Pull2(s)
			defer stop()
		}
		for {
			for i, pull := range pulls {
				var err error
				if heads[i] == nil {
					heads[i], err, _ = pull()
				}
				if err != nil {
					yield(nil, err)
					return
				}
			}
			if r := takeFirst(heads); r == nil || !yield(r, nil) {
				return
			}
		}
	}
}

// takeFirst removes the records with the lowest key from heads, and combines them.
func takeFirst(heads []*record) (first *record) {
	for _, h := range heads {
		if h != nil && (first == nil || h.Compare(first.UpdateKey) < 0) {
			first = h
		}
	}
	for i, h := range heads {
		if h == nil || h.UpdateKey != first.UpdateKey {
			continue
		}
		if h != first {
			h.pieces = overlay(first.pieces, h.pieces)
		}
		first, heads[i] = h, nil
	}
	return first
}
