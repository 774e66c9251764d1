package disklog

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// A segment file has the format of hashicorp/raft-wal, little-endian:
//
//	header  magic u64, base index u64, segment id u64, codec u64
//	frame   type u32, length u32, payload padded to 8 bytes
//
// Each append writes a batch: entry frames and one commit frame. In place of a
// length, the commit frame has the crc32c of all bytes since the previous one.
const (
	segmentMagic = 0x58eb6b0d
	fileHeader   = 32
	frameHeader  = 8
	minFrame     = 32 // size of an entry frame without data

	frameEntry  = uint32(segment.FrameEntry)
	frameIndex  = uint32(segment.FrameIndex)
	frameCommit = uint32(segment.FrameCommit)
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	codec      wal.BinaryCodec
)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func padded(n int) int { return (n + frameHeader - 1) &^ (frameHeader - 1) }

// An entryRef locates an entry's frame and verifies its payload. The zero value
// stands for a corrupt entry.
type entryRef struct{ offset, length, sum uint32 }

// encodeBatch fills buf with the batch to write at an offset of a segment.
func encodeBatch(buf *bytes.Buffer, info types.SegmentInfo, offset int64, logs []*raft.Log) ([]entryRef, error) {
	buf.Reset()
	if offset == 0 {
		for _, v := range []uint64{segmentMagic, info.BaseIndex, info.ID, info.Codec} {
			buf.Write(le.AppendUint64(buf.AvailableBuffer(), v))
		}
	}
	refs := make([]entryRef, len(logs))
	for i, l := range logs {
		at := buf.Len()
		buf.Write(le.AppendUint64(buf.AvailableBuffer(), uint64(frameEntry)))
		if err := codec.Encode(l, buf); err != nil {
			return nil, err
		}
		payload := buf.Bytes()[at+frameHeader:]
		le.PutUint32(buf.Bytes()[at+4:], uint32(len(payload)))
		refs[i] = entryRef{uint32(offset) + uint32(at), uint32(len(payload)), checksum(payload)}
		buf.Write(zeros[:padded(len(payload))-len(payload)])
	}
	sum := checksum(buf.Bytes())
	buf.Write(le.AppendUint32(le.AppendUint32(buf.AvailableBuffer(), frameCommit), sum))
	return refs, nil
}

// A batch is one append, read back and verified.
type batch struct {
	refs     []entryRef
	first    uint64 // index of the first entry
	lastTerm uint64
	end      int
	sealing  bool // it has the index frame with which raft-wal ends a segment
}

// parseBatch returns the batch at offset start of a segment, if it is intact.
func parseBatch(data []byte, start int) (b batch, ok bool) {
	for at := max(start, fileHeader); at+frameHeader <= len(data); {
		kind, value := le.Uint32(data[at:]), le.Uint32(data[at+4:])
		if kind == frameCommit {
			b.end = at + frameHeader
			return b, at > start && value == checksum(data[start:at])
		}
		rest := data[at+frameHeader:]
		if kind != frameEntry && kind != frameIndex || int64(value) > int64(len(rest)) {
			break
		}
		payload := rest[:value]
		if kind == frameIndex {
			b.sealing = true
		} else {
			index, n := binary.Uvarint(payload)
			if n <= 0 {
				break
			}
			if len(b.refs) == 0 {
				b.first = index
			}
			b.lastTerm, _ = binary.Uvarint(payload[n:])
			b.refs = append(b.refs, entryRef{uint32(at), value, checksum(payload)})
		}
		at += frameHeader + padded(len(payload))
	}
	return b, false
}

// findBatch searches for an intact batch after a broken one, which begins at
// offset broken with entry next and follows an entry of the given term. A batch is
// written only when its predecessor is durable, so a match proves corruption
// rather than a torn write. The limits on index and term reject file data inside
// a command that looks like a batch.
func findBatch(data []byte, broken int, next, term uint64) (b batch, start int, ok bool) {
	for start = broken + minFrame; start < len(data); start += frameHeader {
		if le.Uint32(data[start-frameHeader:]) != frameCommit {
			continue
		}
		b, ok = parseBatch(data, start)
		if ok && b.first > next && b.first-next <= uint64((start-broken)/minFrame) && b.lastTerm >= term {
			return b, start, true
		}
	}
	return batch{}, 0, false
}
