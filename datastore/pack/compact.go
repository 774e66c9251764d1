package pack

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A blob's record names its files but not the offsets, so compaction searches their extents. To
// keep that search a small part of the work, the blobs of large, busy files are compacted
// less often and in greater numbers.
const (
	// One pass examines up to lookThin underused blobs. It compacts maxThin of them, and one more
	// for each extentsPerBlob that the last search has read.
	maxThin, lookThin = 64, 4096
	extentsPerBlob    = 4096
	// The blobs of busy files wait one After for each extentsPerPause that the last search has read.
	extentsPerPause = 1 << 18
)

// Compact moves the live data out of the next underused blobs.
func (p *Packer) Compact(ctx context.Context, now time.Time) error {
	take, owners, more := p.chooseThin(now)
	if len(take) == 0 {
		return nil
	}
	b := p.newBatches(now)
	b.compacting = true
	p.searched = 0
	for _, ino := range slices.Sorted(maps.Keys(owners)) {
		if err := p.compactFile(ctx, b, ino, take, owners[ino]); err != nil {
			return p.failed(err)
		}
	}
	if pauses := p.searched / extentsPerPause; pauses > 0 && !more {
		p.busyPause = now.Add(min(time.Duration(pauses)*p.cfg.After, p.cfg.Linger))
	}
	return p.failed(b.end(ctx, true))
}

// chooseThin returns the blobs to compact, and their owners with the most bytes that each can
// have in them. more reports that it has left further blobs for the next pass.
func (p *Packer) chooseThin(now time.Time) (take map[cluster.BlobID]bool, owners map[cluster.Ino]uint64, more bool) {
	take, owners = map[cluster.BlobID]bool{}, map[cluster.Ino]uint64{}
	thin := p.cfg.Volume.Thin(p.thin, lookThin)
	p.thin = 0
	if len(thin) == lookThin {
		p.thin = thin[len(thin)-1] + 1
	}
	left := uint64(0)
	for _, id := range thin {
		if uint64(len(take)) == maxThin+p.searched/extentsPerBlob {
			p.thin = id
			break
		}
		rec, ok := p.cfg.Volume.Blob(id)
		if !ok || rec.Fixed {
			left++
			continue
		}
		of := p.cfg.Volume.Owners(id)
		if !p.hasWaited(id, now) && p.anyBusy(of, now) {
			left++ // an overwrite in progress may free the blob anyway
			continue
		}
		take[id] = true
		for _, ino := range of {
			owners[ino] += rec.Bytes
		}
	}
	p.thinLeft.Store(left)
	return take, owners, p.thin != 0
}

// hasWaited reports whether a blob has been underused for so long that busy files no longer delay it.
func (p *Packer) hasWaited(id cluster.BlobID, now time.Time) bool {
	since, known := p.thinSince.Get(id)
	if !known {
		p.thinSince.PutBounded(id, now, maxSeen)
		return p.thin != 0 // a list of several pages may not fit into thinSince
	}
	return now.Sub(since) >= p.cfg.After && !now.Before(p.busyPause)
}

func (p *Packer) anyBusy(inos []cluster.Ino, now time.Time) bool {
	return slices.ContainsFunc(inos, func(ino cluster.Ino) bool {
		f, ok := p.cfg.Volume.File(ino)
		return ok && now.Sub(f.Changed) < p.cfg.After
	})
}

// compactFile moves a file's extents out of blobs. It stops searching once it has found most bytes.
func (p *Packer) compactFile(ctx context.Context, b *batches, ino cluster.Ino, blobs map[cluster.BlobID]bool, most uint64) error {
	f, ok := p.cfg.Volume.File(ino)
	var off, found uint64
	for more := ok; more; {
		var pieces []piece
		p.cfg.Volume.Extents(ino, off, func(e *Extent) bool {
			p.searched++
			off = e.Off + uint64(e.Len)
			if blobs[e.Blob] {
				pieces = append(pieces, newPiece(ino, e))
				found += uint64(e.Len)
			}
			return len(pieces) < maxPieces && found < most
		})
		more = len(pieces) == maxPieces
		rest, _, err := b.stripe(ctx, ino, &f, pieces)
		if err != nil {
			return err
		}
		if err := b.add(ctx, &f, rest, Mark{Ino: ino}, false); err != nil {
			return err
		}
	}
	return nil
}
