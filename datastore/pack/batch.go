package pack

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// batches holds the blobs that a pass is filling, one for each class, and the marks to remove.
type batches struct {
	p           *Packer
	now         time.Time
	compacting  bool
	open        map[Class]*batch
	marks       []Mark         // marks to remove without a move
	waiting     uint64         // files that are left for a later pass
	lastWaiting cluster.Ino    // the last of those files
	lastPiece   Move           // the last piece of the previous plan
	made        Striped        // totals that Stripe reports
	err         error          // the last failure to read or write a blob
	bad         map[Class]bool // classes whose blobs cannot be written now
}

// errNotLeading ends a pass.
var errNotLeading = errors.New("another node has taken over packing this volume")

// A batch is a blob that is being planned. Its data is read only when it is complete, so that
// files which were packed together share their reads.
type batch struct {
	class  Class
	pieces []piece
	size   int // of the blob, in bytes
	done   []Mark
	oldest time.Time         // the earliest change time among its files
	placed map[source]uint32 // offsets in the new blob, so that shared sources are copied once
}

// A source is a range of a blob.
type source struct {
	blob   cluster.BlobID
	off, n uint32
}

func (w *piece) source() source { return source{blob: w.Blob, off: w.BlobOff, n: w.Len} }

func (p *Packer) newBatches(now time.Time) *batches {
	return &batches{p: p, now: now, open: make(map[Class]*batch), bad: make(map[Class]bool)}
}

// done schedules the removal of a mark whose file has nothing to move.
func (b *batches) done(m Mark) { b.marks = append(b.marks, m) }

// wait counts a file that is left for a later pass. Consecutive windows of a file count once.
func (b *batches) wait(ino cluster.Ino) {
	if ino != b.lastWaiting {
		b.waiting++
	}
	b.lastWaiting = ino
}

// withoutRepeated removes the first piece of a plan if the previous plan has ended with it, as
// happens to an inline extent that lies in two windows.
func (b *batches) withoutRepeated(pieces []piece) (_ []piece, repeated bool) {
	if len(pieces) == 0 {
		return nil, false
	}
	repeated = pieces[0].Move == b.lastPiece
	b.lastPiece = pieces[len(pieces)-1].Move
	if repeated {
		return pieces[1:], true
	}
	return pieces, false
}

// add appends a file's pieces to the batch of its class. If last is set, the file's mark is
// removed with them.
func (b *batches) add(ctx context.Context, f *File, pieces []piece, m Mark, last bool) error {
	if len(pieces) == 0 {
		if last {
			b.done(m)
		}
		return nil
	}
	whole := last // all of the file's moves fit in one command
	for len(pieces) > 0 && !b.bad[f.Class.common()] {
		x := b.open[f.Class]
		if x == nil {
			x = &batch{class: f.Class, oldest: f.Changed, placed: make(map[source]uint32)}
			b.open[f.Class] = x
		}
		n, room := 0, b.p.cfg.Max-x.size
		for n < len(pieces) && len(x.pieces)+n < MaxMoves && int(pieces[n].Len) <= room {
			room -= int(pieces[n].Len)
			n++
		}
		if n < len(pieces) && len(x.pieces) > 0 {
			// Start a new blob to avoid splitting the file.
			if err := b.flush(ctx, x); err != nil {
				return err
			}
			continue
		}
		if n == 0 {
			return nil // the piece exceeds the maximum size, so it is already in a large blob
		}
		whole = whole && n == len(pieces)
		x.plan(pieces[:n])
		if pieces = pieces[n:]; len(pieces) == 0 {
			if f.Changed.Before(x.oldest) {
				x.oldest = f.Changed
			}
			if whole {
				x.done = append(x.done, m)
			}
		}
		if x.size >= b.p.cfg.Max || len(x.pieces) >= MaxMoves {
			if err := b.flush(ctx, x); err != nil {
				return err
			}
		}
	}
	return nil
}

// plan gives pieces their offsets in the new blob. The caller has checked that they fit.
func (x *batch) plan(pieces []piece) {
	for _, w := range pieces {
		at, shared := x.placed[w.source()]
		if !shared {
			at = uint32(x.size)
			x.size += int(w.Len)
		}
		if w.Blob != 0 {
			x.placed[w.source()] = at
		}
		w.NewOff = at
		x.pieces = append(x.pieces, w)
	}
}

// maxGap is the most unneeded bytes that are read to save a seek.
const maxGap = 128 << 10

// read returns the data of the sources that can be read. Sources that are close in a blob share one read.
func (b *batches) read(ctx context.Context, sources []source) map[source][]byte {
	slices.SortFunc(sources, func(a, b source) int { return cmp.Or(cmp.Compare(a.blob, b.blob), cmp.Compare(a.off, b.off)) })
	data := make(map[source][]byte, len(sources))
	var buf []byte
	for len(sources) > 0 {
		first := sources[0]
		n, end := 0, first.off
		for n < len(sources) && sources[n].blob == first.blob && sources[n].off <= end+maxGap {
			end = max(end, sources[n].off+sources[n].n)
			n++
		}
		size := int(end - first.off)
		buf = slices.Grow(buf[:0], size)[:size]
		switch err := b.p.cfg.Mover.Read(ctx, first.blob, first.off, buf); {
		case err == nil:
			for _, s := range sources[:n] {
				data[s] = slices.Clone(buf[s.off-first.off:][:s.n])
			}
		case ctx.Err() != nil:
			return data
		case !errors.Is(err, cluster.ENOBLOB): // ENOBLOB: the data was overwritten or moved meanwhile
			b.skip(err)
			b.p.cfg.Logger.Debug("failed to read data for packing", "blob", first.blob, "err", err)
		}
		sources = sources[n:]
	}
	return data
}

// fill returns the contents of a batch's blob. A file with an unreadable piece is left to repair:
// it keeps its marks, and only its inline data stays in the batch.
func (b *batches) fill(ctx context.Context, x *batch) []byte {
	read := b.read(ctx, slices.Collect(maps.Keys(x.placed)))
	unreadable := map[cluster.Ino]bool{}
	for _, w := range x.pieces {
		if w.Blob != 0 && read[w.source()] == nil {
			unreadable[w.Ino] = true
		}
	}
	if len(unreadable) > 0 {
		x.done = slices.DeleteFunc(x.done, func(m Mark) bool { return unreadable[m.Ino] })
		kept := slices.DeleteFunc(x.pieces, func(w piece) bool { return w.Blob != 0 && unreadable[w.Ino] })
		x.pieces, x.size = nil, 0
		clear(x.placed)
		x.plan(kept)
	}
	data := make([]byte, x.size)
	for _, w := range x.pieces {
		if w.Blob != 0 {
			w.bytes = read[w.source()]
		}
		copy(data[w.NewOff:], w.bytes)
	}
	return data
}

// flush writes a batch's blob and proposes its moves.
func (b *batches) flush(ctx context.Context, x *batch) error {
	p := b.p
	delete(b.open, x.class)
	data := b.fill(ctx, x)
	if err := ctx.Err(); err != nil || len(data) == 0 {
		return err
	}
	if !p.cfg.Lead() {
		return errNotLeading
	}
	if err := p.cfg.Wait(ctx, len(data)); err != nil {
		return err
	}
	placed, err := p.cfg.Mover.Put(ctx, x.class, data)
	if err != nil {
		return b.failed(ctx, x.class, err)
	}
	moves := make([]Move, len(x.pieces))
	for i, w := range x.pieces {
		moves[i] = w.Move
	}
	did, err := p.cfg.Mover.Relocate(ctx, []Placed{placed}, moves, x.done)
	if err != nil {
		return b.failed(ctx, x.class, err)
	}
	p.blobs.Add(1)
	p.moves.Add(uint64(did))
	p.leftOut.Add(uint64(len(x.pieces) - did))
	for _, w := range x.pieces {
		switch {
		case w.joined:
			p.joined.Add(uint64(w.Len))
		case b.compacting:
			p.compacted.Add(uint64(w.Len))
		default:
			p.packed.Add(uint64(w.Len))
		}
	}
	if did > 0 {
		b.made.Blobs++
		b.made.Bytes += uint64(x.size)
	}
	return nil
}

// failed skips a class for the rest of the pass. Other classes continue.
func (b *batches) failed(ctx context.Context, class Class, err error) error {
	if ctx.Err() != nil {
		return err
	}
	b.bad[class.common()] = true
	b.skip(err)
	b.p.cfg.Logger.Debug("failed to write a packed blob", "copies", class.Copies, "err", err)
	return nil
}

// flushManyMarks calls flushMarks once the marks fill a command.
func (b *batches) flushManyMarks(ctx context.Context) error {
	if len(b.marks) < MaxMoves {
		return nil
	}
	return b.flushMarks(ctx)
}

// flushMarks removes the marks that have no moves.
func (b *batches) flushMarks(ctx context.Context) error {
	for len(b.marks) > 0 {
		n := min(len(b.marks), MaxMoves)
		if !b.p.cfg.Lead() {
			return errNotLeading
		}
		if _, err := b.p.cfg.Mover.Relocate(ctx, nil, nil, b.marks[:n]); err != nil {
			return err
		}
		b.marks = b.marks[n:]
	}
	return nil
}

// end flushes the remaining batches. Unless all is set, it leaves small, recent ones for a later
// pass, provided that they have only inline data.
func (b *batches) end(ctx context.Context, all bool) error {
	classes := slices.SortedFunc(maps.Keys(b.open), func(a, b Class) int {
		return cmp.Or(cmp.Compare(a.Copies, b.Copies), cmp.Compare(a.MinCopies, b.MinCopies), cmp.Compare(a.Code.K, b.Code.K), cmp.Compare(a.Code.M, b.Code.M))
	})
	for _, class := range classes {
		x := b.open[class]
		unripe := x.size < b.p.cfg.Min && b.p.age(b.now, x.oldest) < b.p.cfg.Linger
		if !all && unripe && len(x.placed) == 0 {
			for _, m := range x.done {
				b.wait(m.Ino)
			}
			continue
		}
		if err := b.flush(ctx, x); err != nil {
			return err
		}
	}
	return b.flushMarks(ctx)
}

// skip records a failure that leaves some data for a later pass.
func (b *batches) skip(err error) {
	b.err = err
	b.p.errors.Add(1)
	b.p.skipped.Store(&err)
}
