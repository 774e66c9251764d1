package pack

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A Stripe identifies one stripe of a file. A Stripe without a Unit means none.
type Stripe struct {
	Unit   cluster.StripeUnit
	Ino    cluster.Ino
	Number uint64
	// Default says that the file has no stripe unit, and is striped because it is large.
	Default bool
	// Near, if Default is set, is the replica set that the stripe is to stay on; 0: none.
	Near cluster.ReplicaSetID
}

// stripeAt returns the stripe that has the byte at off.
func (f *File) stripeAt(ino cluster.Ino, off uint64) Stripe {
	unit := f.Unit.OrDefault()
	return Stripe{Unit: unit, Ino: ino, Number: off / unit.Bytes(), Default: f.Unit == cluster.NoUnit}
}

// common returns the class without its stripe, for blobs that files may share.
func (c Class) common() Class {
	c.Stripe = Stripe{}
	return c
}

// leastOwn is the least data, in bytes, for which a stripe gets its own blob. Smaller amounts
// are packed with other files, because spreading them would create many blobs without speeding
// up reads.
const leastOwn = 256 << 10

// largeFile is the size, in bytes, from which a file without a stripe unit keeps its stripes apart.
const largeFile = 16 << 20

// stripe moves the pieces of a striped file that need their own blobs, so that data of different
// stripes is never merged. It returns the other pieces, and whether it moved any.
func (b *batches) stripe(ctx context.Context, ino cluster.Ino, f *File, pieces []piece) (rest []piece, own bool, err error) {
	if f.Unit == cluster.NoUnit && f.Size < largeFile {
		return pieces, false, nil
	}
	pieces = cut(pieces, f.Unit)
	block := func(w *piece) uint64 { return w.Off / uint64(f.Unit.Blob()) }
	for len(pieces) > 0 {
		n, bytes, joined := 0, 0, false
		for n < len(pieces) && block(&pieces[n]) == block(&pieces[0]) {
			bytes += int(pieces[n].Len)
			joined = joined || pieces[n].joined && pieces[n].Blob != 0
			n++
		}
		var here []piece
		for _, w := range pieces[:n] {
			// Data that files share must stay shared, unless the planner has decided otherwise.
			if joined && w.joined || (joined || bytes >= leastOwn) && b.sole(ino, w.Blob) {
				here = append(here, w)
			} else {
				rest = append(rest, w)
			}
		}
		if len(here) > 0 {
			own = true
			if err := b.put(ctx, ino, f, here); err != nil {
				return nil, own, err
			}
		}
		pieces = pieces[n:]
	}
	return rest, own, nil
}

// sole reports whether ino is the only file that refers to a blob. Id 0 stands for its inline
// data.
func (b *batches) sole(ino cluster.Ino, id cluster.BlobID) bool {
	if id == 0 {
		return true
	}
	x, ok := b.p.cfg.Volume.Blob(id)
	return ok && !x.Fixed && x.Only == ino
}

// put moves pieces of one unit into a blob of their own.
func (b *batches) put(ctx context.Context, ino cluster.Ino, f *File, pieces []piece) error {
	own := *f
	own.Class.Stripe = f.stripeAt(ino, pieces[0].Off)
	if s := &own.Class.Stripe; s.Default {
		for i := 0; i < len(pieces) && s.Near == 0; i++ {
			if id := pieces[i].Blob; id != 0 {
				x, _ := b.p.cfg.Volume.Blob(id)
				s.Near = b.p.cfg.Volume.OpenAlike(x.Set)[0]
			}
		}
	}
	if err := b.add(ctx, &own, pieces, Mark{Ino: ino}, false); err != nil {
		return err
	}
	if x := b.open[own.Class]; x != nil {
		return b.flush(ctx, x)
	}
	return nil
}

// cut splits pieces at the blob boundaries of a stripe unit. Inline data is not split.
func cut(pieces []piece, unit cluster.StripeUnit) []piece {
	size := uint64(unit.Blob())
	out := make([]piece, 0, len(pieces))
	for _, w := range pieces {
		for w.Blob != 0 && uint64(w.Len) > size-w.Off%size {
			n := uint32(size - w.Off%size)
			first := w
			first.Len = n
			out = append(out, first)
			w.Off, w.BlobOff, w.Len = w.Off+uint64(n), w.BlobOff+n, w.Len-n
		}
		out = append(out, w)
	}
	return out
}

// Striped is the result of Packer.Stripe.
type Striped struct {
	Blobs, Bytes uint64 // written
	Kept         uint64 // blobs that were not moved because other files refer to them
}

// Stripe moves a file's data to where a new write would put it. It splits blobs that span
// several stripes, and moves data to its stripe's replica set. Well placed data and small pieces
// stay. In an erasure-coded class it is enough that a stripe's shards are on one set, and
// likewise its replicas, which are encoded later. Stripe is safe for concurrent use, also with
// Pack and Compact.
//
// going is called before each stripe, and its error stops the work, as does the end of ctx. If a
// blob cannot be read or written, Stripe continues with the others and then returns that error.
func (p *Packer) Stripe(ctx context.Context, ino cluster.Ino, going func() error) (Striped, error) {
	f, ok := p.cfg.Volume.File(ino)
	if !ok || f.Unit == cluster.NoUnit {
		return Striped{}, nil
	}
	b := p.newBatches(f.Changed)
	size, kept := f.Unit.Bytes(), map[cluster.BlobID]bool{}
	for off, more := uint64(0), true; more; {
		if err := going(); err != nil {
			return b.made, err
		}
		var pieces []piece
		more = false
		end := uint64(0)
		p.cfg.Volume.Extents(ino, off, func(e *Extent) bool {
			if end == 0 {
				end = (max(e.Off, off)/size + 1) * size
			}
			if e.Off >= end {
				more = true
				return false
			}
			if e.Blob != 0 {
				pieces = append(pieces, within(newPiece(ino, e), max(off, end-size), end))
			}
			more = e.Off+uint64(e.Len) > end
			return !more
		})
		off = end
		if _, _, err := b.stripe(ctx, ino, &f, b.astray(ctx, ino, &f, pieces, kept)); err != nil {
			return b.made, err
		}
	}
	b.made.Kept = uint64(len(kept))
	return b.made, b.err
}

// within returns the part of a piece of a blob that is in [off, end).
func within(w piece, off, end uint64) piece {
	if w.Off < off {
		n := uint32(off - w.Off)
		w.Off, w.BlobOff, w.Len = off, w.BlobOff+n, w.Len-n
	}
	w.Len = uint32(min(uint64(w.Len), end-w.Off))
	return w
}

// astray returns the misplaced pieces of one stripe, and adds shared blobs to kept.
func (b *batches) astray(ctx context.Context, ino cluster.Ino, f *File, pieces []piece, kept map[cluster.BlobID]bool) (out []piece) {
	if len(pieces) == 0 {
		return nil
	}
	here := map[cluster.BlobID]uint64{} // bytes of this stripe in each blob
	for i := range pieces {
		here[pieces[i].Blob] += uint64(pieces[i].Len)
	}
	class := f.Class
	class.Stripe = f.stripeAt(ino, pieces[0].Off)
	var home [2]cluster.ReplicaSetID // the sets for replicas and for shards
	if f.Class.Code.IsZero() {
		home[0], _ = b.p.cfg.Home(ctx, class)
	}
	for _, w := range pieces {
		x, ok := b.p.cfg.Volume.Blob(w.Blob)
		if !ok {
			continue // freed meanwhile
		}
		if !b.sole(ino, w.Blob) {
			kept[w.Blob] = true
			continue
		}
		kind := 0
		if x.Coded {
			kind = 1
		}
		// The blob has no data of other stripes, and is at least half referenced.
		alone := x.Bytes == here[w.Blob] && 2*x.Bytes >= uint64(x.Len)
		if alone && home[kind] == 0 {
			home[kind] = x.Set
		}
		if !alone || !b.together(x.Set, home[kind]) {
			out = append(out, w)
		}
	}
	return out
}

// together reports whether the blobs of two replica sets may have been written to the same set.
func (b *batches) together(x, y cluster.ReplicaSetID) bool {
	open := b.p.cfg.Volume.OpenAlike(x)
	return slices.ContainsFunc(b.p.cfg.Volume.OpenAlike(y), func(id cluster.ReplicaSetID) bool { return slices.Contains(open, id) })
}
