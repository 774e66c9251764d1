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

// A batch is a blob that is being filled.
type batch struct {
	class  Class
	data   []byte
	moves  []Move
	done   []Mark
	oldest time.Time       // the earliest change time among its files
	placed map[Move]uint32 // offsets of source ranges, so that shared ones are copied once

	packed, joined uint64 // bytes
}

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
			x = &batch{class: f.Class, oldest: f.Changed, placed: make(map[Move]uint32)}
			b.open[f.Class] = x
		}
		n, room := 0, b.p.cfg.Max-len(x.data)
		for n < len(pieces) && len(x.moves)+n < MaxMoves && int(pieces[n].Len) <= room {
			room -= int(pieces[n].Len)
			n++
		}
		if n < len(pieces) && len(x.moves) > 0 {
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
		if err := x.fill(ctx, b.p.cfg.Mover, pieces[:n]); err != nil {
			if ctx.Err() != nil {
				return err
			}
			// The data was overwritten or moved meanwhile, or it is unreadable, which is left to
			// repair. The inline data must leave the state machine all the same.
			if !errors.Is(err, cluster.ENOBLOB) {
				b.skip(err)
				b.p.cfg.Logger.Debug("failed to read data for packing", "inode", uint64(m.Ino), "err", err)
			}
			pieces = slices.DeleteFunc(pieces, func(w piece) bool { return w.Blob != 0 })
			whole = false
			continue
		}
		if pieces = pieces[n:]; len(pieces) == 0 {
			if f.Changed.Before(x.oldest) {
				x.oldest = f.Changed
			}
			if whole {
				x.done = append(x.done, m)
			}
		}
		if len(x.data) >= b.p.cfg.Max || len(x.moves) >= MaxMoves {
			if err := b.flush(ctx, x); err != nil {
				return err
			}
		}
	}
	return nil
}

// fill appends pieces to the batch. The caller has checked that they fit.
func (x *batch) fill(ctx context.Context, mover Mover, pieces []piece) error {
	from, moves := len(x.data), len(x.moves)
	var reads []Move
	for i := range pieces {
		w := &pieces[i]
		m := w.Move
		part := Move{Blob: m.Blob, BlobOff: m.BlobOff, Len: m.Len}
		if at, ok := x.placed[part]; ok && m.Blob != 0 {
			m.NewOff = at
			x.moves = append(x.moves, m)
			continue
		}
		m.NewOff = uint32(len(x.data))
		if m.Blob == 0 {
			x.data = append(x.data, w.bytes...)
		} else {
			x.data = append(x.data, make([]byte, m.Len)...)
			reads = append(reads, m)
			x.placed[part] = m.NewOff
		}
		x.moves = append(x.moves, m)
	}
	if err := x.read(ctx, mover, reads); err != nil {
		x.data, x.moves = x.data[:from], x.moves[:moves]
		maps.DeleteFunc(x.placed, func(_ Move, at uint32) bool { return int(at) >= from })
		return err
	}
	for i := range pieces {
		if w := &pieces[i]; w.joined {
			x.joined += uint64(w.Len)
		} else {
			x.packed += uint64(w.Len)
		}
	}
	return nil
}

// maxGap is the most unneeded bytes that are read to save a seek.
const maxGap = 128 << 10

// read copies the sources of moves into the batch. Ranges that are close in a blob share one read.
func (x *batch) read(ctx context.Context, mover Mover, moves []Move) error {
	slices.SortFunc(moves, func(a, b Move) int { return cmp.Or(cmp.Compare(a.Blob, b.Blob), cmp.Compare(a.BlobOff, b.BlobOff)) })
	var buf []byte
	for len(moves) > 0 {
		first := moves[0]
		n, end := 0, first.BlobOff
		for n < len(moves) && moves[n].Blob == first.Blob && moves[n].BlobOff <= end+maxGap {
			end = max(end, moves[n].BlobOff+moves[n].Len)
			n++
		}
		size := int(end - first.BlobOff)
		buf = slices.Grow(buf[:0], size)[:size]
		if err := mover.Read(ctx, first.Blob, first.BlobOff, buf); err != nil {
			return err
		}
		for _, m := range moves[:n] {
			copy(x.data[m.NewOff:m.NewOff+m.Len], buf[m.BlobOff-first.BlobOff:])
		}
		moves = moves[n:]
	}
	return nil
}

// flush writes a batch's blob and proposes its moves.
func (b *batches) flush(ctx context.Context, x *batch) error {
	p := b.p
	delete(b.open, x.class)
	if len(x.moves) == 0 {
		return nil
	}
	if !p.cfg.Lead() {
		return errNotLeading
	}
	if err := p.cfg.Wait(ctx, len(x.data)); err != nil {
		return err
	}
	placed, err := p.cfg.Mover.Put(ctx, x.class, x.data)
	if err != nil {
		return b.failed(ctx, x.class, err)
	}
	did, err := p.cfg.Mover.Relocate(ctx, []Placed{placed}, x.moves, x.done)
	if err != nil {
		return b.failed(ctx, x.class, err)
	}
	p.blobs.Add(1)
	p.moves.Add(uint64(did))
	p.leftOut.Add(uint64(len(x.moves) - did))
	if b.compacting {
		p.compacted.Add(x.packed)
	} else {
		p.packed.Add(x.packed)
	}
	p.joined.Add(x.joined)
	if did > 0 {
		b.made.Blobs++
		b.made.Bytes += uint64(len(x.data))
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
// pass, provided that they have only inline data, which is cheap to read again.
func (b *batches) end(ctx context.Context, all bool) error {
	classes := slices.SortedFunc(maps.Keys(b.open), func(a, b Class) int {
		return cmp.Or(cmp.Compare(a.Copies, b.Copies), cmp.Compare(a.MinCopies, b.MinCopies), cmp.Compare(a.Code.K, b.Code.K), cmp.Compare(a.Code.M, b.Code.M))
	})
	for _, class := range classes {
		x := b.open[class]
		unripe := len(x.data) < b.p.cfg.Min && b.p.age(b.now, x.oldest) < b.p.cfg.Linger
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
