package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/hawserfs/hawser/datastore/checksum"
)

const (
	packSize  = 8 << 20 // a pack ends with the chunk that reaches this size
	maxPack   = 1 << 30
	frameSize = blockSize + 4
	maxGap    = 4 * blockSize // unwanted bytes that one request may span per piece
)

func blockSum(keySum, number uint32, block []byte) uint32 {
	return checksum.Update(keySum+number, block)
}

// encodePack pads data to whole blocks and adds their checksums.
func encodePack(key string, data []byte) []byte {
	n, keySum := blocks(uint32(len(data))), checksum.Sum([]byte(key))
	out := make([]byte, n*frameSize)
	for i := range n {
		frame := out[i*frameSize:]
		copy(frame[:blockSize], data[i*blockSize:])
		binary.BigEndian.PutUint32(frame[blockSize:], blockSum(keySum, i, frame[:blockSize]))
	}
	return out
}

// readPack returns the verified bytes [off, end) of a pack.
func (b bucket) readPack(ctx context.Context, key string, off, end uint32) ([]byte, error) {
	first, keySum := off/blockSize, checksum.Sum([]byte(key))
	n := blocks(end) - first
	buf := make([]byte, n*frameSize)
	return buf[off%blockSize:][:end-off], b.read(key, func() (bool, error) {
		if err := b.limit.Wait(ctx, len(buf)); err != nil {
			return false, err
		}
		if err := b.store.Read(ctx, b.prefix+key, "", int64(first)*frameSize, buf); err != nil {
			return false, err
		}
		for i := range n {
			frame := buf[i*frameSize:]
			if binary.BigEndian.Uint32(frame[blockSize:]) != blockSum(keySum, first+i, frame[:blockSize]) {
				return false, nil
			}
			copy(buf[i*blockSize:], frame[:blockSize])
		}
		return true, nil
	})
}

// fetch loads the data of records. Pieces that are close in a pack share a request.
func (b bucket) fetch(ctx context.Context, chain uint64, batch []*record) error {
	var pieces []*piece
	for _, r := range batch {
		for i := range r.pieces {
			if !r.pieces[i].hole {
				pieces = append(pieces, &r.pieces[i])
			}
		}
	}
	slices.SortFunc(pieces, func(a, b *piece) int {
		return cmp.Or(cmp.Compare(a.pack.Random, b.pack.Random), cmp.Compare(a.packOff, b.packOff))
	})
	type request struct {
		off, end uint32
		pieces   []*piece
	}
	var requests []*request
	var last *request
	for _, p := range pieces {
		if last == nil || p.pack != last.pieces[0].pack || p.packOff > last.end+maxGap || last.end-last.off >= chunkSize {
			last = &request{off: p.packOff}
			requests = append(requests, last)
		}
		last.end, last.pieces = max(last.end, p.packOff+p.len), append(last.pieces, p)
	}
	return inParallel(ctx, len(requests), func(ctx context.Context, i int) error {
		r := requests[i]
		data, err := b.readPack(ctx, r.pieces[0].pack.key(chain), r.off, r.end)
		if err != nil {
			return err
		}
		for _, p := range r.pieces {
			p.data = data[p.packOff-r.off:][:p.len]
		}
		return nil
	})
}
