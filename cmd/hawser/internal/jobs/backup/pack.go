package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/internal/recycle"
)

const (
	packSize  = 8 << 20 // a pack ends with the chunk that reaches this size
	maxPack   = 1 << 30
	frameSize = blockSize + 4
	maxGap    = 4 * blockSize // unwanted bytes that one request may span per piece
)

// packBuffers has the memory of the packs that were uploaded.
var packBuffers recycle.Pool

func blockSum(keySum, number uint32, block []byte) uint32 {
	return checksum.Update(keySum+number, block)
}

// encodePack pads data to whole blocks and adds their checksums. An encrypted pack is also padded
// to whole packages, so that a reader need not know its size.
func (b bucket) encodePack(key string, data []byte) []byte {
	n, keySum := blocks(uint32(len(data))), checksum.Sum([]byte(key))
	size := n * frameSize
	if b.key != nil {
		size = (size + objcrypt.PackageSize - 1) / objcrypt.PackageSize * objcrypt.PackageSize
	}
	out := packBuffers.Get(int(size))
	clear(out[len(data)/blockSize*frameSize:]) // the padding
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
		read := func() error { return b.readRange(ctx, key, int64(first)*frameSize, buf) }
		if err := b.yielding.Do(ctx, len(buf), read); err != nil {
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

func (b bucket) readRange(ctx context.Context, key string, off int64, p []byte) error {
	if b.key != nil {
		return objcrypt.Object{Store: b.store, Key: b.key, Prefix: b.prefix, Name: key}.Read(ctx, off, p)
	}
	return b.store.Read(ctx, b.prefix+key, "", off, p)
}

// fetch loads the data of records.
func (b bucket) fetch(ctx context.Context, chain uint64, batch []*record) error {
	return b.fetchPieces(ctx, chain, batch, func(_ *piece, err error) error { return err })
}

// fetchOrMark is fetch, but makes a hole of a piece whose blocks are damaged, and sets its record's lost.
func (b bucket) fetchOrMark(ctx context.Context, chain uint64, batch []*record) error {
	var damage sync.Map // by *piece
	if err := b.fetchPieces(ctx, chain, batch, func(p *piece, err error) error {
		damage.Store(p, err)
		return nil
	}); err != nil {
		return err
	}
	for _, r := range batch {
		for i := range r.pieces {
			if err, ok := damage.Load(&r.pieces[i]); ok {
				p := &r.pieces[i]
				p.hole, r.lost, r.lostBytes = true, err.(error), r.lostBytes+p.len
			}
		}
	}
	return nil
}

// fetchPieces calls damaged, concurrently, for each piece that it cannot load because of errDamaged.
// Pieces that are close in a pack share a request.
func (b bucket) fetchPieces(ctx context.Context, chain uint64, batch []*record, damaged func(*piece, error) error) error {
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
		if err != nil && !errors.Is(err, errDamaged) {
			return err
		}
		for _, p := range r.pieces {
			own := err
			if p.data = data[p.packOff-r.off:][:p.len]; err != nil && len(r.pieces) > 1 && !errors.Is(err, errMissing) { // others may be intact
				p.data, own = b.readPack(ctx, p.pack.key(chain), p.packOff, p.packOff+p.len)
			}
			if errors.Is(own, errDamaged) {
				p.data, own = nil, damaged(p, own)
			}
			if own != nil {
				return own
			}
		}
		return nil
	})
}
